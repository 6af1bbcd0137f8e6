"""The lock that the initializer of the tests' Executor gives to its workers."""

import multiprocessing

lock = multiprocessing.get_context("spawn").Lock()
