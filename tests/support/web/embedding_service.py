"""The service of the manual's section "A model behind your own application"."""

from tests.support.manual.pages import MODELS

API_KEY = "test"
LOGIN = f"Bearer {API_KEY}"
PATH = "/v1/embeddings"
OPTIONS = "embed:Embed", "-w", "2", "--concurrency", "32", "--batch-max", "32"
MODEL_WORKERS = "Embed-1", "Embed-2"


def save_files(folder):
    """Save the page's last versions of the model and the application."""
    for block in MODELS.blocks:
        if block.file_name in ("embed.py", "web.py"):
            (folder / block.file_name).write_text(block.text)
