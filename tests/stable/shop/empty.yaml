# Entries whose keys are all commented out.
clients:
  -
  - # username: app
