"""The parts of migrate.py.

1. `sources` finds out the kind of input, and `old` turns each kind into the configuration that Tempo had in force.
2. `convert` makes the chart's values of that, by keys.yaml and by a step for each topic that needs code.
3. `new` writes these values, or `server` writes them as a settings file. `report` accounts for each old value.
"""
