- id: redis-conformance
  name: Redis keeps its data
  description: Fails if the staged manifests lose what Redis kept before. Needs the program redis-conformance.
  entry: redis-conformance gate --base HEAD --staged
  language: system
  always_run: true
  pass_filenames: false
- id: redis-conformance-check
  name: Redis manifests have no known fault
  description: Checks the paths in `args` without starting anything. Needs the program redis-conformance.
  entry: redis-conformance check
  language: system
  files: \.(ya?ml|json|conf)$
  pass_filenames: false
