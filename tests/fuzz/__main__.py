"""Give damaged input to each decoder that faces the network. The exit code is 1 for a finding."""

import argparse
import sys
from itertools import count

from tests.fuzz.campaign import TARGETS, run


def main():
    parser = argparse.ArgumentParser("python -m tests.fuzz", description=__doc__)
    parser.add_argument("--seconds", type=float, default=5, help="processor time for each target")
    parser.add_argument("--seed", type=int, default=0, help="the seed of the first input")
    parser.add_argument("--targets", nargs="+", choices=TARGETS, default=list(TARGETS))
    options = parser.parse_args()
    findings = 0
    for name in options.targets:
        result = run(TARGETS[name], count(options.seed), options.seconds)
        counts = f"{result.inputs:>10,} inputs, {result.accepted / result.inputs:4.0%} accepted"
        print(f"{name:<10} {counts}, {len(result.findings)} findings", flush=True)
        for seed, text in result.findings.values():
            print(f"{text}Repeat it: {parser.prog} --targets {name} --seed {seed} --seconds 0\n")
        findings += len(result.findings)
    return int(findings > 0)


if __name__ == "__main__":
    sys.exit(main())
