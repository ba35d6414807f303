"""The parts of migrate.py. `convert` has the order of the steps, `old` the rule that no value is forgotten."""
