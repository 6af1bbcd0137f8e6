"""A Gradio page that keeps a list of words for each visitor in ``gr.State``."""

import gradio as gr
from fastapi import FastAPI


def remember(word, words):
    words = [*words, word]
    return " ".join(words), words


def spell(word):
    for length in range(1, len(word) + 1):
        yield word[:length]


with gr.Blocks(analytics_enabled=False) as page:
    words = gr.State([])
    word = gr.Textbox(elem_id="word")
    sentence = gr.Markdown(elem_id="sentence")
    gr.Button("Remember", elem_id="remember").click(remember, [word, words], [sentence, words])
    gr.Button("Spell").click(spell, word, sentence)

app = gr.mount_gradio_app(FastAPI(), page, "/", server_name="127.0.0.1")
