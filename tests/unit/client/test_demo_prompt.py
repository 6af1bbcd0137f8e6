"""The demo's prompt leaves the terminal as it was found."""

import os
import sys
import termios

from balancer.client.demo_prompt import Keyboard

LOCAL_FLAGS = 3


def set_pending(terminal, is_pending):
    modes = termios.tcgetattr(terminal)
    modes[LOCAL_FLAGS] = modes[LOCAL_FLAGS] & ~termios.PENDIN | is_pending * termios.PENDIN
    termios.tcsetattr(terminal, termios.TCSANOW, modes)


def test_the_echo_returns_although_macos_has_cleared_pendin(monkeypatch):
    master, slave = os.openpty()
    with open(master), open(slave) as terminal:
        monkeypatch.setattr(sys, "stdin", terminal)
        monkeypatch.setattr(os, "tcgetpgrp", lambda _: os.getpgrp())
        keyboard = Keyboard()
        for is_pending in (True, False):
            set_pending(terminal, is_pending)
            assert keyboard.take_if_in_foreground()
            assert not termios.tcgetattr(terminal)[LOCAL_FLAGS] & termios.ECHO
        keyboard.give_back()
        assert termios.tcgetattr(terminal)[LOCAL_FLAGS] & termios.ECHO
