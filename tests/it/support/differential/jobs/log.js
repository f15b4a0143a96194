// SPDX-License-Identifier: Apache-2.0
// A Node program that writes its log through a stream.
const { N, ENDING } = process.env;
const log = require("fs").createWriteStream("log");
log.write(`run ${N} makes progress\n`.repeat(1000), () => {
    if (ENDING === "failure") process.exit(1);
    else if (ENDING === "success") log.end("done\n");
    else process.kill(0, ENDING);
});
