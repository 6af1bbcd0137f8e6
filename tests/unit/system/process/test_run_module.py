"""A module runs as a program, with this package found first and the standard library unhidden."""

from types import SimpleNamespace
from unittest.mock import Mock

from balancer.system.process import run_module
from tests.support.processes import PROJECT


def test_the_packages_folder_is_first_for_its_import_and_last_for_the_program(monkeypatch):
    system = Mock(path=["standard"], argv=["run_module.py", "1.0", "balancer.worker", "m:a"])
    imports, runpy = [], Mock()
    importlib = Mock(
        import_module=lambda name: (
            imports.append((name, [*system.path])) or SimpleNamespace(__version__="1.0")
        )
    )
    for name, module in (("sys", system), ("importlib", importlib), ("runpy", runpy)):
        monkeypatch.setattr(run_module, name, module)
    run_module.main()
    assert imports == [("balancer", [str(PROJECT), "standard"])]
    assert (system.path, system.argv) == (["standard", str(PROJECT)], ["balancer.worker", "m:a"])
    runpy.run_module.assert_called_once_with("balancer.worker", run_name="__main__", alter_sys=True)
