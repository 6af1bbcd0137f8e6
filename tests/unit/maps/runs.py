"""Run a map with a journal, without workers."""

from concurrent.futures import Future

from balancer.maps.map_results import MapResults
from balancer.maps.tracker import Tracker
from balancer.maps.tracking import Tracking, Workers


def run(path, inputs, function=str, name="work", bound=None, workers=None):
    """Map a function in this thread, and return the results and the inputs that were run."""
    called = []

    def start(chunk):
        [[given]], future = chunk, Future()
        called.append(given)
        try:
            future.set_result(function(given))
        except Exception as error:
            future.set_exception(error)
        return future

    tracking = Tracking(path, False, None, name, bound, workers or Workers({}))
    tracker = Tracker(tracking, start, lambda future, _: [future.result()])
    return [*tracker.run(MapResults(None, None, None, True), zip(inputs), 1, True)], called
