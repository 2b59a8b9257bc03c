"""The fixture that starts simulated clusters."""

import pytest

from chaos.sim.clock import virtual_time
from tests.consensus.simulated_cluster import Cluster


@pytest.fixture
def start(tmp_path):
    clusters = []

    def start(**options):
        clusters.append(Cluster(tmp_path / str(len(clusters)), **options))
        return clusters[-1]

    with virtual_time():
        yield start
        for cluster in clusters:
            cluster.check_not_executed()
            cluster.close()
