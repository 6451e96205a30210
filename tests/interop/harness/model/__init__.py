"""The model-based test of operator actions.

`generator` turns a seed into a history, `deployment` performs its steps on real servers, and
`ledger` knows what they must serve. `two_ensembles` draws mistakes between two deployments.
`runbooks` draws procedures that work with Java, and `executor` performs them. `live_changes` adds
the procedures during which a client writes, which `production` performs beside an application.
`verdicts` compares their results, and `tally` reports how much was compared.
"""
