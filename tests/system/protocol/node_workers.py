"""Workers on Node's ``zeromq``. NODE_PATH must have that package and ``@msgpack/msgpack``."""

from pathlib import Path

import pytest

from tests.system.protocol.one_frame_scene import play_scene

pytestmark = pytest.mark.node_workers


def test_three_node_workers_play_the_scene_of_the_demo(tmp_path):
    play_scene(["node", Path(__file__).with_name("one_frame_worker.js")], tmp_path)
