"""What a production ensemble has and a minimal one lacks, for the release check.

site.py          security settings, data and slow disks
application.py   an application that runs throughout
alerts.py        the supplied rules, at the usual intervals
bystanders.py    what the application, the logs and the alerts may show of an operator's step
operator.py      the guide's ensemble in production, with an operator
"""
