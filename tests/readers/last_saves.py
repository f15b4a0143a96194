# SPDX-License-Identifier: Apache-2.0
"""A trainer whose ranks each save once, after a signal or when the file "finish" appears in the working directory.

Each rank announces itself with a file "ready-RANK" there. Rank N saves 2 * N + 1 seconds late."""

import argparse
import os
import signal
import time
from pathlib import Path

signals = []


def train(rank):
    Path(f"ready-{rank}").touch()
    while not signals and not os.path.exists("finish"):
        time.sleep(0.05)


def train_in_lightning():
    import lightning.pytorch as pl
    import torch

    class Model(pl.LightningModule):
        def training_step(self, *_):
            # Lightning's handler starts a collective, so the ranks deadlock if one of them runs it twice.
            handler, first = signal.getsignal(signal.SIGTERM), iter([True])
            signal.signal(signal.SIGTERM, lambda *arguments: next(first, False) and handler(*arguments))
            train(self.global_rank)
            return self.layer(torch.ones(1)).sum()

        def configure_optimizers(self):
            return torch.optim.SGD(self.parameters())

    model = Model()
    model.layer = torch.nn.Linear(1, 1)
    pl.Trainer(max_steps=1, accelerator="cpu", devices=2, strategy="ddp", logger=False, enable_progress_bar=False,
               enable_checkpointing=False).fit(model, torch.utils.data.DataLoader([0, 1]))


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("output", type=Path)
    parser.add_argument("--lightning", action="store_true", help="let Lightning start a second rank")
    parser.add_argument("--fragile", action="store_true", help="die of a SIGTERM that arrives after the training")
    parser.add_argument("--collective", action="store_true", help="stop the other ranks without a signal")
    parser.add_argument("--verbose", action="store_true", help="print a line after the save")
    args = parser.parse_args()
    for number in signal.SIGINT, signal.SIGHUP, signal.SIGTERM:
        signal.signal(number, lambda number, _: signals.append(number))
    rank = int(os.environ.get("LOCAL_RANK", "0"))
    try:
        if args.lightning:
            train_in_lightning()
        else:
            train(rank)
    finally:  # Lightning raises SystemExit after SIGTERM.
        if args.fragile:
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        if args.collective:
            Path("finish").touch()
        time.sleep(2 * rank + 1)
        args.output.mkdir(exist_ok=True)
        (args.output / f"{rank}.tmp").write_text(f"rank {rank}")
        (args.output / f"{rank}.tmp").replace(args.output / f"{rank}.pt")
        if args.verbose:
            os.write(1, f"rank {rank} has saved\n".encode())


if __name__ == "__main__":
    main()
