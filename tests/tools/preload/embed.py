"""The request is a text, and the result is its embedding: 384 numbers."""

from sentence_transformers import SentenceTransformer


class Embed:
    def __init__(self):  # once, in the template
        self.model = SentenceTransformer("sentence-transformers/all-MiniLM-L6-v2", device="cpu")
        self.model.encode("The first call is slow, so make it here.")

    def __call__(self, text):
        return self.model.encode(text).tolist()
