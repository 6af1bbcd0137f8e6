"""Calls and results that take a rare way through an Executor. Each test runs a script."""

from tests.system.executor.scripts import output_of


def test_a_result_that_is_sent_by_value_keeps_the_classes_of_the_script(tmp_path):
    script = """
    from balancer import Executor

    class Point:
        pass

    def point_and_lambda():
        return Point(), lambda: 2

    if __name__ == "__main__":
        with Executor(1) as executor:
            point, function = executor.submit(point_and_lambda).result()
        print(type(point) is Point, function())
    """
    assert output_of(tmp_path, {"main.py": script}, "main.py") == "True 2\n"


def test_an_argument_may_use_the_loader_of_a_package_while_it_is_unpickled(tmp_path):
    script = """
    import pkgutil
    from balancer import Executor

    class Words:
        def __reduce__(self):
            return pkgutil.get_data, ("assets", "words.txt")

    if __name__ == "__main__":
        with Executor(1, timeout=600) as executor:
            print(executor.submit(bytes.decode, Words()).result())
    """
    files = {"main.py": script, "assets/__init__.py": "", "assets/words.txt": "tea"}
    assert output_of(tmp_path, files, "main.py") == "tea\n"


def test_a_program_can_read_whether_the_executor_is_broken_as_in_the_standard_pool(tmp_path):
    script = """
    from concurrent.futures import ProcessPoolExecutor
    from balancer import Executor

    if __name__ == "__main__":
        for kind in (ProcessPoolExecutor, Executor):
            for argument in ("1", "no number"):
                with kind(1, initializer=int, initargs=[argument]) as executor:
                    executor.submit(int).exception()
                    print("broken:", bool(executor._broken))
    """
    lines = output_of(tmp_path, {"main.py": script}, "main.py").splitlines()
    assert [line for line in lines if "broken: " in line] == ["broken: False", "broken: True"] * 2
