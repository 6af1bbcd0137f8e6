"""An Executor that has shut down holds no file descriptor."""

from tests.system.executor.scripts import output_of

SCRIPT = """
    import gc, os
    from balancer import Executor

    def descriptors_after_an_executor():
        with Executor(1) as executor:
            executor.submit(abs, -1).result()
        del executor
        gc.collect()
        return len(os.listdir("/dev/fd"))

    if __name__ == "__main__":
        first = descriptors_after_an_executor()  # multiprocessing keeps its resource tracker
        print(descriptors_after_an_executor() - first)
"""


def test_a_second_executor_leaves_no_further_descriptor(tmp_path):
    assert output_of(tmp_path, {"script.py": SCRIPT}, "script.py") == "0\n"
