"""A running cluster on a virtual clock, with the shipped timeouts."""

from itertools import combinations
from math import inf

from chaos.sim.sites import Sites


class Cluster(Sites):
    """`first` is the first leader, and `others` are its followers."""

    def __init__(self, root, nodes=3, seed=1, **settings):
        super().__init__(root, seed, nodes, **settings)
        self.start()
        self.run(1.0)
        self.first = self.leader().node
        self.term = self.leader().term
        self.others = [name for name in self.processes if name != self.first]

    def core(self, name):
        return self.processes[name].node.core

    def spread(self, round_trip_s):
        for pair in combinations(self.processes, 2):
            self.set_round_trip(*pair, round_trip_s)

    def move_away(self, name, round_trip_s, bytes_per_s=inf):
        for other in self.processes.keys() - {name}:
            self.set_round_trip(name, other, round_trip_s, bytes_per_s)

    def measure(self, seconds):
        self.latencies_s.clear()
        self.errors.clear()
        self.run(seconds)
