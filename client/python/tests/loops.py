"""Runs tests on uvloop, which uvicorn uses whenever it is installed."""

import asyncio
import unittest

import uvloop


class OnUvloop(unittest.IsolatedAsyncioTestCase):
    """A further base class for tests that otherwise run on the loop of asyncio."""

    loop_factory = staticmethod(uvloop.new_event_loop)

    async def test_the_loop_is_uvloop(self) -> None:
        self.assertIsInstance(asyncio.get_running_loop(), uvloop.Loop)
