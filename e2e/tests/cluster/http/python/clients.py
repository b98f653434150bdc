"""Uses the HTTP API as Python programs do: with requests, and with a client generated from OpenAPI."""

import os
import unittest
from io import BytesIO
from typing import Any
from urllib.parse import quote, urljoin

import requests
from generated import Client, models
from generated.api.default import get, lock, put, txn
from generated.types import File

ORIGIN, GROUP = os.environ["DTKV_ORIGIN"], int(os.environ["DTKV_GROUP"])
STEMS = ["user:", "a/b", "Cls$", "张三", "https://x/%41+"]
session = requests.Session()
session.headers["Accept"] = "application/json"


def url(kind: str, key: str) -> str:
    return f"{ORIGIN}/v1/groups/{GROUP}/{kind}/{quote(key, safe='')}"


def body(response: requests.Response) -> Any:
    assert response.ok, (response.status_code, response.text)
    return response.json()


def fill(keys: list[str]) -> list[str]:
    for at in range(0, len(keys), 1000):
        items = [{"key": key, "value": "v"} for key in keys[at : at + 1000]]
        body(session.post(url("batch", "put"), params={"parents": "true"}, json={"items": items}))
    return keys


def three_pages(address: str, **params: str) -> list[str]:
    """Follows `next`, which must end there."""
    keys: list[str] = []
    for _ in range(3):
        page = body(session.get(address, params=params))
        keys += [node["key"] for node in page["nodes"]]
        params["after"] = page.get("next")
    assert not params["after"], params
    return keys


class Requests(unittest.TestCase):
    def test_pages_list_every_key_once(self) -> None:
        for stem in STEMS:
            keys = fill([f"büro.{stem}.{stem}{number:04}" for number in range(2500)])
            address = url("keys", f"büro.{stem}")
            self.assertEqual(three_pages(address), keys)
            first = session.get(address)
            second = body(session.get(urljoin(first.url, first.links["next"]["url"])))
            self.assertEqual(second["nodes"][0]["key"], keys[1000])
            after_key = body(session.get(address, params={"after": keys[-2]}))
            self.assertEqual(len(after_key["nodes"]), 1)

    def test_guards_and_pages_of_an_owner(self) -> None:
        for name in [*STEMS, "x" * 4000]:
            grant = body(session.post(url("locks", name), params={"owner": "张三", "hold": "1h30m"}))
            for guard in [grant["guard"], f"{name}:{grant['fencing_token']}"]:
                body(session.put(url("keys", "state"), params={"guard": guard}, data="v"))
        self.assertEqual(len(set(three_pages(url("owners", "张三"), limit="2"))), 6)

    def test_long_tokens_travel_in_the_body(self) -> None:
        keys = fill([f"long.{'张' * 2700}{number}" for number in range(3)])
        self.assertEqual(three_pages(url("keys", "long"), limit="1"), keys)
        text = session.get(url("keys", "long"), params={"limit": "1", "format": "raw"})
        self.assertEqual(session.get(urljoin(text.url, text.links["next"]["url"])).status_code, 400)
        self.assertTrue(text.text.splitlines()[-1].startswith(".next\t."))

    def test_the_etag_of_a_large_value_is_a_condition(self) -> None:
        address = url("keys", "large")
        body(session.put(address, data="v" * 2**20))
        condition = {"If-Match": session.get(address).headers["ETag"]}
        statuses = [session.put(address, headers=condition, data="w").status_code for _ in range(2)]
        self.assertEqual(statuses, [200, 412])


class Generated(unittest.TestCase):
    def test_it_writes_reads_lists_and_locks(self) -> None:
        client, keys = Client(ORIGIN), sorted(f"made.{stem}1" for stem in STEMS)
        grant = lock.sync(GROUP, "job:nightly", client=client, hold="1d")
        assert isinstance(grant, models.Grant), grant
        for key in keys:
            put.sync(GROUP, key, client=client, body=File(BytesIO(b"{}")), parents=True, guard=grant.guard)
            found = get.sync(GROUP, key, client=client)
            assert isinstance(found, models.Found), found
            self.assertEqual((found.key, found.value), (key, "{}"))
        after = ""
        for key in keys:
            page = get.sync(GROUP, "made", client=client, limit=1, after=after)
            assert isinstance(page, models.Found) and page.nodes, page
            self.assertEqual(page.nodes[0].key, key)
            after = page.next_ or ""
        self.assertEqual(after, "")
        condition = models.Condition(key=keys[0], is_=models.Relation.NOT_EQUAL, value="other")
        then = models.Operation(op=models.Verb.REMOVE, key=keys[0])
        done = txn.sync(GROUP, client=client, body=models.Transaction(if_=[condition], then=[then]))
        self.assertIsInstance(done, models.TransactionResult)


if __name__ == "__main__":
    unittest.main()
