"""Runs tests on uvloop, which uvicorn uses whenever it is installed."""

import asyncio
import unittest
from unittest import mock

import uvloop


class OnUvloop(unittest.IsolatedAsyncioTestCase):
    """A further base class for tests that otherwise run on the loop of asyncio."""

    def run(self, result: unittest.TestResult | None = None) -> unittest.TestResult | None:
        # Before Python 3.13, a test case has no `loop_factory`.
        with mock.patch("asyncio.events.new_event_loop", uvloop.new_event_loop):
            return super().run(result)

    async def test_the_loop_is_uvloop(self) -> None:
        self.assertIsInstance(asyncio.get_running_loop(), uvloop.Loop)
