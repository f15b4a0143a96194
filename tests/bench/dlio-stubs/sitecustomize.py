# SPDX-License-Identifier: Apache-2.0
"""Lets DLIO start on Python 3.14, whose argparse refuses a help text of Hydra 1.3 because it is not a string."""

import argparse
import multiprocessing

argparse.ArgumentParser._check_help = lambda parser, action: None
multiprocessing.set_start_method("fork")  # so that no epoch includes the start of a fork server
