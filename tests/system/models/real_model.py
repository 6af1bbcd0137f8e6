"""The page "Serve a model", as it is written. It installs its packages into this environment."""

import sys
from contextlib import closing
from pathlib import Path

from tests.support.manual.pages import MODELS
from tests.support.manual.reader import Reader


def test_the_page_does_what_it_shows(tmp_path):
    with closing(Reader(tmp_path, Path(sys.prefix))) as reader:
        reader.follow(MODELS)
