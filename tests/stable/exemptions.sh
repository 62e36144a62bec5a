# A built-in guarantee that the config file exempts.
echo 'systems: {agentsmith: {exempt: {BUS-5: no HTTP API}}}' > redis-conformance.yaml
redis-conformance verify agentsmith --guarantee BUS-2 --guarantee BUS-5 --format json
