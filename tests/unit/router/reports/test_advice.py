"""Which limits get a warning, also after a reload."""

from balancer.config.loading import from_options
from balancer.router.reports.advice import IgnoredLimits


def configure(ignored, **options):
    ignored.configure(from_options([{"handler": "jobs:work"}], options))


def test_a_timeout_is_watched_again_only_if_the_maximum_changes():
    ignored = IgnoredLimits()
    configure(ignored, deadline=5, deadline_max=5)
    assert not ignored.about_timeout(29.99)  # the default of a client
    assert ignored.about_timeout(10)
    configure(ignored, deadline=4, deadline_max=5)
    assert ignored.timeout_max_s > 10
    configure(ignored, deadline=4, deadline_max=6)
    assert ignored.timeout_max_s < 10


def test_a_reload_below_the_limit_of_a_task_gives_one_warning():
    ignored = IgnoredLimits()
    configure(ignored)
    ignored.set_tasks("work-1", {"": 10})
    assert not ignored.about_tasks()
    configure(ignored, try_timeout=5)
    assert [len(ignored.about_tasks()) for _ in range(2)] == [1, 0]
