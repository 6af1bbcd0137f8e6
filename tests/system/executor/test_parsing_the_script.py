"""An Executor parses the program's script, which may fail while another thread parses, too."""

import pytest

from tests.system.executor.scripts import output_of

pytestmark = pytest.mark.oldest_python

SCRIPT = """
import ast, balancer

def disturbed_parse(source, parse=ast.parse, failures=[1, 2]):
    if failures and failures.pop():
        raise SystemError("AST constructor recursion depth mismatch (before=9, after=12)")
    return parse(source)

def square(number):
    return number * number

if __name__ == "__main__":
    ast.parse = disturbed_parse
    with balancer.Executor(1) as executor:
        print(executor.submit(square, 3).result(), disturbed_parse.__defaults__[1])
"""


def test_the_script_is_parsed_again_after_the_error_of_an_early_python(tmp_path):
    assert output_of(tmp_path, {"job.py": SCRIPT}, "job.py") == "9 []\n"
