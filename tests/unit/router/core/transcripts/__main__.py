"""Say which transcripts differ from what the core does; with ``--rewrite``, write them again.

Only commit what you get if you understand the difference.
"""

import argparse
import sys

from tests.unit.router.core.transcripts.transcript import play, transcripts


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.unit.router.core.transcripts", description=__doc__
    )
    parser.add_argument("--rewrite", action="store_true", help="write those that differ")
    rewrite = parser.parse_args(arguments).rewrite
    differing = 0
    for path in transcripts():
        before = path.read_text(encoding="utf-8")
        after = play(before)
        if after != before:
            differing += 1
            print(path.name)
            if rewrite:
                path.write_text(after, encoding="utf-8")
    print(f"{differing} of {len(transcripts())} " + ("rewritten" if rewrite else "differ"))
    return int(differing > 0 and not rewrite)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
