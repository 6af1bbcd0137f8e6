"""Give damaged input to each decoder that faces the network.

The exit code is 1 for a finding, and for a run of many inputs of which a decoder accepts none.
"""

import argparse
import sys

from tests.faults.fuzz.campaign import TARGETS, run

_INPUT_CPU_S_MAX = 2.0
_SOME_ACCEPTED_FROM = 100


def main(arguments=None):
    parser = argparse.ArgumentParser("python -m tests.faults.fuzz", description=__doc__)
    parser.add_argument("--inputs", type=int, default=50_000, help="for each target (50000)")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first input")
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=list(TARGETS))
    options = parser.parse_args(arguments)
    if options.inputs < 1:
        parser.error("--inputs must be at least 1")
    has_failed = False
    for name in options.targets:
        seeds = range(options.seed, options.seed + options.inputs)
        result = run(TARGETS[name], seeds, _INPUT_CPU_S_MAX)
        counts = f"{result.inputs:>10,} inputs, {result.accepted / result.inputs:4.0%} accepted"
        print(f"{name:<10} {counts}, {len(result.findings)} findings", flush=True)
        for seed, text in result.findings.values():
            print(f"{text}Repeat it: {parser.prog} --targets {name} --seed {seed} --inputs 1\n")
        is_idle = not result.accepted and result.inputs >= _SOME_ACCEPTED_FROM
        has_failed |= is_idle or bool(result.findings)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
