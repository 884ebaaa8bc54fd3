"""Solves a scenario of the planner's benchmarks with HiGHS, and values the planner's moves by the same rules.

Reads JSON from stdin and writes JSON to stdout; solver.rs describes both. The rules are those of docs/internals/planner-and-forecast.md.
"""

import json
import math
import sys
import time
from collections import defaultdict

import highspy

GIB = 1 << 30
MICROS_PER_POINT = 10_000
STORAGE, TENANTS = 3, 5
DIMENSIONS = range(6)
BANDS = 20
# The planner assumes this restart for a class that has never moved.
RESTART_SECONDS = 30
MAX_SECONDS = 60
MAX_SECONDS_FOR_DRAIN = 8


class Rules:
    """The costs of clusters and moves, in points."""

    def __init__(self, scenario):
        self.clusters, self.groups = scenario["clusters"], scenario["groups"]
        self.goals, self.budget, self.egress_micros = scenario["goals"], scenario["budget"], scenario["egress_micros"]
        self.loads = [[0] * len(DIMENSIONS) for _ in self.clusters]
        for group in self.groups:
            for dimension in DIMENSIONS:
                self.loads[group["home"]][dimension] += group["count"] * group["load"][dimension]
        totals = [sum(load[dimension] for load in self.loads) for dimension in DIMENSIONS]
        for cluster in self.clusters:
            cluster["size"] = min(limit * totals[TENANTS] // total for limit, total in zip(cluster["limits"], totals, strict=True))
            cluster["rent"] = cluster["price_micros"] * self.goals["cheaper_pools_hours"] / MICROS_PER_POINT
            cluster["area"] = (cluster["region"], cluster["price_micros"])
        self.budgets = [self.budget[name] for name in ("moves", "bytes", "money_micros")]

    def cost(self, cluster, load):
        share = max(amount / limit for amount, limit in zip(load, cluster["limits"], strict=True))
        above_bands = sum(max(0, share - band / BANDS) for band in range(1, BANDS))
        return (
            self.goals["high_water"] * max(0, load[TENANTS] - cluster["high_water"])
            + self.goals["even"] * cluster["size"] * above_bands / BANDS
            + self.goals["fewer_clusters"] * (load[TENANTS] > 0)
            + cluster["rent"] * load[TENANTS]
        )

    def fleet_cost(self, loads):
        return sum(self.cost(cluster, load) for cluster, load in zip(self.clusters, loads, strict=True))

    def allows(self, group, area):
        region, price = self.clusters[group["home"]]["area"]
        return area[1] <= price and (area[0] == region or not group["shape"]["is_regional"])

    def spending(self, group, area):
        """Moves, bytes and money."""
        data = group["load"][STORAGE]
        is_far = area[0] != self.clusters[group["home"]]["region"]
        return [1, data, data * self.egress_micros // 10**9 if is_far else 0]

    def bar(self, group, area):
        bar, (_, data, money) = self.budget["bar"], self.spending(group, area)
        stop = bar["per_move"] / 2 if group["shape"]["is_hibernated"] else bar["per_move"] + bar["per_stop_second"] * RESTART_SECONDS
        return stop + bar["per_gib"] * (data + 3 * max(0, data - bar["large_bytes"])) / GIB + money / MICROS_PER_POINT

    def planned_gain(self):
        """The net gain of the planner's moves. Fails if they break a rule."""
        loads, spent, bars = [list(load) for load in self.loads], [0, 0, 0], 0
        for group in self.groups:
            for target in group["planned_targets"]:
                area = self.clusters[target]["area"]
                require(self.allows(group, area), "a move breaks a constraint")
                spent = [sum(pair) for pair in zip(spent, self.spending(group, area), strict=True)]
                bars += self.bar(group, area)
                for dimension in DIMENSIONS:
                    loads[group["home"]][dimension] -= group["load"][dimension]
                    loads[target][dimension] += group["load"][dimension]
        require(all(limit is None or amount <= limit for amount, limit in zip(spent, self.budgets, strict=True)), "a budget is exceeded")
        for cluster, load in zip(self.clusters, loads, strict=True):
            require(all(load[dimension] <= cluster["limits"][dimension] for dimension in DIMENSIONS), "a limit is exceeded")
        return self.fleet_cost(self.loads) - self.fleet_cost(loads) - bars


def require(holds, problem):
    if not holds:
        sys.exit(problem)


class Program:
    """A linear program whose variables are at least 0. The sum of their costs is minimised."""

    def __init__(self):
        self.highs = highspy.Highs()
        for name, value in {"output_flag": False, "threads": 1, "time_limit": MAX_SECONDS, "mip_rel_gap": 0, "mip_abs_gap": 0.01}.items():
            self.highs.setOptionValue(name, value)
        self.variables, self.has_integers = 0, False

    def variable(self, cost, most=math.inf, is_integer=False):
        self.highs.addCol(cost, 0, most, 0, [], [])
        if is_integer:
            self.highs.changeColIntegrality(self.variables, highspy.HighsVarType.kInteger)
            self.has_integers = True
        self.variables += 1
        return self.variables - 1

    def row(self, terms, most, least=-math.inf):
        self.highs.addRow(least, most, len(terms), [variable for variable, _ in terms], [factor for _, factor in terms])

    def solve(self):
        """The cost of the best solution, and a lower bound."""
        self.highs.run()
        info, status = self.highs.getInfo(), self.highs.getModelStatus()
        require(self.has_integers or status == highspy.HighsModelStatus.kOptimal, f"the linear program was not solved: {status}")
        return info.objective_function_value, info.mip_dual_bound if self.has_integers else info.objective_function_value


def add_moves(program, rules, groups, cost_of, is_integer):
    """Adds departures by group and area, and arrivals by load and cluster. Returns the variables that change each cluster's load."""
    areas = sorted({cluster["area"] for cluster in rules.clusters})
    changes, flows, spendings = defaultdict(list), defaultdict(list), [[], [], []]
    for group in groups:
        departures = []
        for area in filter(lambda area, group=group: rules.allows(group, area), areas):
            variable = program.variable(cost_of(group, area), group["count"], is_integer)
            departures.append((variable, 1))
            changes[group["home"]].append((variable, [-amount for amount in group["load"]]))
            flows[tuple(group["load"]), area].append((variable, -1))
            for terms, amount in zip(spendings, rules.spending(group, area), strict=True):
                terms.append((variable, amount))
        program.row(departures, group["count"])
    for (load, area), terms in flows.items():
        for number, cluster in enumerate(rules.clusters):
            if cluster["area"] == area and not cluster.get("is_drained"):
                variable = program.variable(0, is_integer=is_integer)
                terms.append((variable, 1))
                changes[number].append((variable, load))
        program.row(terms, 0, 0)
    for terms, limit in zip(spendings, rules.budgets, strict=True):
        if limit is not None:
            program.row([(variable, 1000 * amount / limit) for variable, amount in terms if amount], 1000)
    return changes


def add_cluster(program, rules, number, changes):
    """Adds the cost of a cluster. Its share is the sum of one variable for each band; higher bands cost more."""
    cluster, load, goals = rules.clusters[number], rules.loads[number], rules.goals
    size, limits = cluster["size"], cluster["limits"]
    bands = [(program.variable(goals["even"] * band / BANDS, size / BANDS), -1) for band in range(BANDS)]
    for dimension in DIMENSIONS:
        scale = size / limits[dimension]
        program.row([(variable, change[dimension] * scale) for variable, change in changes] + bands, -load[dimension] * scale)
    tenants = [(variable, change[TENANTS]) for variable, change in changes]
    program.row([*tenants, (program.variable(goals["high_water"]), -1)], cluster["high_water"] - load[TENANTS])
    program.row([*tenants, (program.variable(cluster["rent"]), -1)], -load[TENANTS])
    if goals["fewer_clusters"]:
        program.row([*tenants, (program.variable(goals["fewer_clusters"], 1, is_integer=True), -limits[TENANTS])], -load[TENANTS])


def greatest_gain(rules, is_integer):
    program = Program()
    changes = add_moves(program, rules, rules.groups, rules.bar, is_integer)
    for number in range(len(rules.clusters)):
        add_cluster(program, rules, number, changes[number])
    before = rules.fleet_cost(rules.loads)
    return [before - cost for cost in program.solve()]


def most_tenants(rules, planned):
    """Searches for a solution with more tenants than the planner has placed."""
    program = Program()
    program.highs.setOptionValue("time_limit", MAX_SECONDS_FOR_DRAIN)
    # The number of tenants is whole, so a smaller gap proves the optimum.
    program.highs.setOptionValue("mip_abs_gap", 0.99)
    rules.clusters[0]["is_drained"] = True
    changes = add_moves(program, rules, [group for group in rules.groups if group["home"] == 0], lambda _group, _area: -1, is_integer=True)
    for number, cluster in list(enumerate(rules.clusters))[1:]:
        for dimension in DIMENSIONS:
            # Whole numbers keep the solver's tolerance from letting a tenant in that does not fit.
            unit = math.gcd(*(change[dimension] for _, change in changes[number]))
            free = cluster["limits"][dimension] - rules.loads[number][dimension]
            program.row([(variable, change[dimension] // unit) for variable, change in changes[number]], free // unit)
    program.row([(variable, change[TENANTS]) for variable, change in changes[0]], -planned - 1)
    costs = program.solve()
    if program.highs.getModelStatus() == highspy.HighsModelStatus.kInfeasible:
        return planned, planned
    return [max(planned, math.floor(0.001 - cost)) if cost < math.inf else planned for cost in costs]


def main():
    scenario = json.load(sys.stdin)
    rules, begun = Rules(scenario), time.monotonic()
    planned = rules.planned_gain()
    if scenario["method"] == "MostTenants":
        planned = sum(len(group["planned_targets"]) for group in rules.groups if group["home"] == 0)
        found, bound = most_tenants(rules, planned)
    else:
        found, bound = greatest_gain(rules, scenario["method"] == "Integer")
    json.dump({"planned": planned, "found": found, "bound": bound, "seconds": round(time.monotonic() - begun, 1)}, sys.stdout)


if __name__ == "__main__":
    main()
