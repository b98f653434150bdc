import pytest

import dtkv


def test_a_job_runs_only_once_at_a_time(store: dtkv.Store, directory: str) -> None:
    with store.lock(f"{directory}.job"), pytest.raises(dtkv.Taken):
        store.lock(f"{directory}.job", wait=0)
