"""What ``import balancer`` offers."""

import rlcompleter

import balancer


def test_a_prompt_completes_the_names_that_are_loaded_on_demand() -> None:
    completer = rlcompleter.Completer({"balancer": balancer})
    assert completer.complete("balancer.Execut", 0) == "balancer.Executor("
