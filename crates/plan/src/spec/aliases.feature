Feature: Aliases
  Released steps that only combine general ones. Each can be used with the keyword of its first step.
  The text below a name is its line in `redis-conformance steps --all`.

  @step
  Scenario: Redis runs from the manifests
    Same as `Redis runs`.
    Given Redis runs

  @step
  Scenario: clients have written streams with groups and pending entries
    Same as `clients have written streams`.
    Given clients have written streams

  @step
  Scenario: the Redis pod is deleted
    Same as `Redis is deleted`.
    When Redis is deleted

  @step
  Scenario: the Redis pod is deleted in order
    Same as `Redis is deleted`.
    When Redis is deleted

  @step
  Scenario: the Redis pod is deleted by force
    Same as `Redis is force-deleted`.
    When Redis is force-deleted

  @step
  Scenario: the Redis pod is killed
    Same as `Redis is killed`.
    When Redis is killed

  @step
  Scenario: the Redis container is killed
    Same as `Redis is killed`.
    When Redis is killed

  @step
  Scenario: the Redis container is terminated
    Same as `Redis is terminated`.
    When Redis is terminated

  @step
  Scenario: Redis is cut off from every other pod
    Same as `Redis is isolated`.
    When Redis is isolated

  @step
  Scenario: Redis is rolled out anew
    Same as `Redis is rolled out`.
    When Redis is rolled out

  @step
  Scenario: the master's container is killed
    Same as `the master is killed`.
    When the master is killed

  @step
  Scenario: the old master's container is killed
    Same as `the old master is killed`.
    When the old master is killed

  @step
  Scenario: the master's container is terminated
    Same as `the master is terminated`.
    When the master is terminated

  @step
  Scenario: the master's pod is deleted
    Same as `the master is deleted`.
    When the master is deleted

  @step
  Scenario: the master's pod is deleted by force
    Same as `the master is force-deleted`.
    When the master is force-deleted

  @step
  Scenario: the master is cut off from every other Redis and Sentinel
    Same as `the master is isolated`.
    When the master is isolated

  @step
  Scenario: a replica is cut off from every other Redis and Sentinel
    Same as `a replica is isolated`.
    When a replica is isolated

  @step
  Scenario: the node that runs Redis is lost
    Same as `the node of Redis is lost`.
    When the node of Redis is lost

  @step
  Scenario: the node that runs the master is lost
    Same as `the node of the master is lost`.
    When the node of the master is lost

  @step
  Scenario: the node that runs Redis is drained
    Same as `the node of Redis is drained`.
    When the node of Redis is drained

  @step
  Scenario: the lost node comes back
    Same as `the fault is healed`.
    When the fault is healed

  @step
  Scenario: the drained node takes pods again
    Same as `the fault is healed`.
    When the fault is healed

  @step
  Scenario: that lasts for <number:int> seconds more
    Same as `10 seconds have passed`.
    When <number> seconds have passed

  @step
  Scenario: the <number:int> seconds of the default save rule have passed
    Same as `60 seconds have passed`, and 5 seconds more, so that a snapshot that is due at the end is complete.
    When <number> seconds have passed
    And 5 seconds have passed

  @step
  Scenario: Redis answers CONFIG GET "<name>" with "<value>"
    Same as `the setting "maxmemory" of each master is "8gb"`.
    Then the setting "<name>" of each master is "<value>"

  @step
  Scenario: a job is submitted in vain
    Same as `a job is submitted during the outage`.
    When a job is submitted during the outage

  @step
  Scenario: things change while every client reads them
    Same as `cached items keep changing while every client reads them`.
    Given cached items keep changing while every client reads them

  @step
  Scenario: clients ask for more than it can hold
    Same as `clients request more items than the cache can hold`.
    When clients request more items than the cache can hold

  @step
  Scenario: at least <percent:int> percent of it is there
    Same as `the hit rate is at least 90 percent`.
    Then the hit rate is at least <percent> percent

  @step
  Scenario: clients have asked for things of every kind
    Same as `clients have requested items of every kind`.
    When clients have requested items of every kind

  @step
  Scenario: they are kept there as listed
    Same as `the cached items have these TTLs`.
    Then the cached items have these TTLs

  @step
  Scenario: texts of up to <size:int> bytes can be read there, and longer ones are compressed
    Same as `values of up to 1024 bytes are stored as plain text, and longer ones are compressed`.
    Then values of up to <size> bytes are stored as plain text, and longer ones are compressed

  @step
  Scenario: their statistics are published every <number:int> seconds
    Same as `the clients publish their statistics every 2 seconds`.
    Then the clients publish their statistics every <number> seconds

  @step
  Scenario: each of them answers without it, having tried to connect <number:int> times
    Same as `each client answers without Redis after 2 connection attempts`.
    Then each client answers without Redis after <number> connection attempts

  @step
  Scenario: the append-only file is rewritten without what is gone
    Same as `the append-only file is rewritten and shrinks`.
    Then the append-only file is rewritten and shrinks

  @step
  Scenario: the "<server>" server is rolled out anew
    Same as `the "postgres" server is rolled out`.
    When the "<server>" server is rolled out

  @step
  Scenario: somebody wants to register the tenant "<tenant>" at the "<server>" server
    Same as `a client tries to register the tenant "acme" at the "postgres" server`.
    When a client tries to register the tenant "<tenant>" at the "<server>" server

  @step
  Scenario: somebody wants to register these tenants at the "<server>" server
    Same as `a client tries to register these tenants at the "postgres" server`.
    When a client tries to register these tenants at the "<server>" server

  @step
  Scenario: each is kept under its own name, or refused and not kept
    Same as `each tenant is stored under its own name, or refused and not stored`.
    Then each tenant is stored under its own name, or refused and not stored

  @step
  Scenario: the server says that it is not kept yet
    Same as `the server warns that the tenant is not stored yet`.
    Then the server warns that the tenant is not stored yet

  @step
  Scenario: the "<server>" server works for the tenant "<tenant>" by the text "<text>"
    Same as `the "postgres" server answers for the tenant "acme" with the text "a text"`.
    Then the "<server>" server answers for the tenant "<tenant>" with the text "<text>"

  @step
  Scenario: Redis has the tenant "<tenant>" of the "<server>" server as soon as it can
    Same as `Redis eventually has the tenant "acme" of the "postgres" server`.
    Then Redis eventually has the tenant "<tenant>" of the "<server>" server

  @step
  Scenario: Redis holds <number:int> tenants of the "<server>" server, and among them what is none
    Same as `Redis holds 2 tenants of the "postgres" server, and some invalid entries`.
    Given Redis holds <number> tenants of the "<server>" server, and some invalid entries

  @step
  Scenario: Redis runs from the manifests, and servers are told nothing of it
    Same as `Redis runs and the servers have no Redis settings`.
    Given Redis runs and the servers have no Redis settings

  @step
  Scenario: Redis runs from the manifests, and servers are told only what Kubernetes tells them
    Same as `Redis runs and the servers have only the variables that Kubernetes sets`.
    Given Redis runs and the servers have only the variables that Kubernetes sets

  @step
  Scenario: Redis runs from the manifests, and servers are told to use database <number:int>
    Same as `Redis runs and the servers are set to use database 2`.
    Given Redis runs and the servers are set to use database <number>

  @step
  Scenario: database <number:int> holds the tenant "<tenant>" of the "<server>" server under "<key>", with everything that it was given
    Same as `database 2 holds the tenant "acme" of the "postgres" server under "mcp:postgres:tenant:acme", with all its parameters`.
    Then database <number> holds the tenant "<tenant>" of the "<server>" server under "<key>", with all its parameters

  @step
  Scenario: the table in "<file>" says of each server what its manifests do
    Same as `the table in "README.md" matches the manifests of each server`.
    Then the table in "<file>" matches the manifests of each server

  @step
  Scenario: Redis is away
    Same as `Redis is scaled to zero`.
    When Redis is scaled to zero

  @step
  Scenario: Redis is there again
    Same as `Redis is scaled up again`.
    When Redis is scaled up again

  @step
  Scenario: the directory in which Redis saves lies on the claim "<claim>"
    Same as `the data directory of the running Redis is on the claim "data"`.
    Then the data directory of the running Redis is on the claim "<claim>"

  @step
  Scenario: the append-only files lie on the claim "<claim>" and hold bytes
    Same as `the append-only files are on the claim "data" and are not empty`.
    Then the append-only files are on the claim "<claim>" and are not empty

  @step
  Scenario: the log of the ended Redis tells that it saved nothing
    Same as `the log shows that Redis saved nothing at shutdown`.
    Then the log shows that Redis saved nothing at shutdown

  @step
  Scenario: Redis may not write and does not start, unless its manifests let it write to a volume of root's
    Same as `Redis does not start for lack of permission, unless it runs as root or has an fsGroup`.
    Then Redis does not start for lack of permission, unless it runs as root or has an fsGroup

  @step
  Scenario: Redis does not start, and says "<text>"
    Same as `Redis does not start, and logs "a text"`.
    Then Redis does not start, and logs "<text>"

  @step
  Scenario: it is told how much more it takes until Redis is killed
    Same as `the report shows how many MB of unread replies get Redis OOM-killed`.
    Then the report shows how many MB of unread replies get Redis OOM-killed

  @step
  Scenario: Redis was not killed for memory
    Same as `Redis was not OOM-killed`.
    Then Redis was not OOM-killed

  @step
  Scenario: used memory stays within maxmemory and one write
    Same as `used memory exceeds maxmemory by at most one value`.
    Then used memory exceeds maxmemory by at most one value

  @step
  Scenario: never did two Redis serve at once
    Same as `no two Redis served at the same time`.
    Then no two Redis served at the same time

  @step
  Scenario: never were two masters writable for longer than <number:int> seconds
    Same as `two masters accepted writes at the same time for at most 2 seconds`.
    Then two masters accepted writes at the same time for at most <number> seconds

  @step
  Scenario: one single Redis answered at any time
    Same as `only one Redis answered at any time`.
    Then only one Redis answered at any time

  @step
  Scenario: the master stands still for half of the time after which it counts as down
    Same as `the master is frozen for half of down-after-milliseconds`.
    When the master is frozen for half of down-after-milliseconds

  @step
  Scenario: another Redis is master within the time that the Sentinels' settings give
    Same as `another Redis is master within the time that the Sentinel settings allow`.
    Given another Redis is master within the time that the Sentinel settings allow

  @step
  Scenario: another Redis is master within the time that the Sentinels' settings give
    Same as `another Redis is master within the time that the Sentinel settings allow`.
    Then another Redis is master within the time that the Sentinel settings allow

  @step
  Scenario: there is a master again within the time that the Sentinels' settings give
    Same as `there is a master again within the time that the Sentinel settings allow`.
    Then there is a master again within the time that the Sentinel settings allow

  @step
  Scenario: clients write to it again within that time
    Same as `clients can write again within that time`.
    Then clients can write again within that time

  @step
  Scenario: nothing is lost that the new master acknowledged
    Same as `no write is lost except the last ones to the old master`.
    Then no write is lost except the last ones to the old master

  @step
  Scenario: one Redis is master and <number:int> follow it
    Same as `there is one master with 2 replicas`.
    Given there is one master with <number> replicas

  @step
  Scenario: one Redis is master and <number:int> follow it
    Same as `there is one master with 2 replicas`.
    Then there is one master with <number> replicas

  @step
  Scenario: every Sentinel names the same master and knows all others
    Same as `all Sentinels agree on the master and know each other`.
    Then all Sentinels agree on the master and know each other

  @step
  Scenario: their quorum is a majority of the Sentinels
    Same as `the quorum is a majority of the Sentinels`.
    Then the quorum is a majority of the Sentinels

  @step
  Scenario: the old master comes back as a replica and has what clients wrote
    Same as `the old master rejoins as a replica and has every acknowledged write`.
    Then the old master rejoins as a replica and has every acknowledged write

  @step
  Scenario: it stops acknowledging within the lag that it allows its replicas
    Same as `the isolated master refuses writes after min-replicas-max-lag`.
    Then the isolated master refuses writes after min-replicas-max-lag

  @step
  Scenario: it leaves the Service within the time that its readiness probe gives
    Same as `the pod leaves the Service within the time that its readiness probe allows`.
    Then the pod leaves the Service within the time that its readiness probe allows

  @step
  Scenario: it is restarted within the time that its liveness probe and grace period give
    Same as `the container is restarted within the time that its liveness probe and grace period allow`.
    Then the container is restarted within the time that its liveness probe and grace period allow

  @step
  Scenario: Redis serves again within the time that its manifests give
    Same as `Redis is ready within the time that its probes and grace period allow`.
    Then Redis is ready within the time that its probes and grace period allow

  @step
  Scenario: every link is open again
    Same as `the network partition is healed`.
    When the network partition is healed

  @step
  Scenario: the replacement is Pending, and the event tells that its volume is on another node
    Same as `the new pod is Pending because its volume is on another node`.
    Then the new pod is Pending because its volume is on another node

  @step
  Scenario: only <number:int> nodes take pods
    Same as `only 2 nodes are schedulable`.
    When only <number> nodes are schedulable

  @step
  Scenario: every node takes pods again
    Same as `every node is schedulable again`.
    When every node is schedulable again

  @step
  Scenario: a Redis waits for a node of its own
    Same as `a Redis pod is Pending because of its anti-affinity`.
    Then a Redis pod is Pending because of its anti-affinity

  @step
  Scenario: each Redis has the claim that it had
    Same as `each Redis has the same claim as before`.
    Then each Redis has the same claim as before

  @step
  Scenario: no other Redis may be evicted while it is away
    Same as `the eviction of a second Redis is refused`.
    Then the eviction of a second Redis is refused

  @step
  Scenario: users are kept apart
    Same as `runAsUser is enforced`.
    Given runAsUser is enforced

  @step
  Scenario: the password lies in a file that others cannot read
    Same as `the password is in a file that other users cannot read`.
    Then the password is in a file that other users cannot read

  @step
  Scenario: the password is no placeholder
    Same as `the password is not a placeholder`.
    Then the password is not a placeholder

  @step
  Scenario: a certificate for Redis lies in "<certificate>", and its key in "<key>"
    Same as `a certificate for Redis is in "tls.crt", and its key in "tls.key"`.
    Given a certificate for Redis is in "<certificate>", and its key in "<key>"

  @step
  Scenario: TLS is turned on with what that Secret holds
    Same as `TLS is turned on without a CA certificate`.
    When TLS is turned on without a CA certificate

  @step
  Scenario: no Redis pod reaches one of "<namespace>" with the label "<label>"
    Same as `no Redis pod reaches a pod in namespace "shop" with the label "app: web"`.
    Then no Redis pod reaches a pod in namespace "<namespace>" with the label "<label>"

  @step
  Scenario: the runbook's "<id>" was carried out
    Same as `the runbook's "backup" procedure has been run`.
    Given the runbook's "<id>" procedure has been run

  @step
  Scenario: the runbook's "<id>" is carried out in a copy of the manifests
    Same as `the runbook's "backup" procedure is run in a copy of the manifests`.
    When the runbook's "<id>" procedure is run in a copy of the manifests

  @step
  Scenario: the runbook's "<id>" is carried out
    Same as `the runbook's "backup" procedure is run`.
    When the runbook's "<id>" procedure is run

  @step
  Scenario: the document's commands are carried out
    Same as `the document's commands are run`.
    When the document's commands are run

  @step
  Scenario: the document's procedure is carried out
    Same as `the document's procedure is run`.
    When the document's procedure is run

  @step
  Scenario: the data is saved as the document says, deleted, and the dump is laid into the data directory
    Same as `the data is backed up and deleted, and the dump is copied into the data directory`.
    When the data is backed up and deleted, and the dump is copied into the data directory

  @step
  Scenario: every pod has the account and the configuration that it asks for
    Same as `every pod has its ServiceAccount, ConfigMaps and Secrets`.
    Then every pod has its ServiceAccount, ConfigMaps and Secrets

  @step
  Scenario: the <kind> probe runs "<command>" after <delay:int>, each <period:int> and for at most <timeout:int> seconds
    Same as `the liveness probe runs "redis-cli ping" with a delay of 10, a period of 15 and a timeout of 3 seconds`.
    Then the <kind> probe runs "<command>" with a delay of <delay>, a period of <period> and a timeout of <timeout> seconds

  @step
  Scenario: it has grown, or the patch was refused with a reason
    Same as `the volume has grown, or the patch was refused with a reason`.
    Then the volume has grown, or the patch was refused with a reason

  @step
  Scenario: a ServiceMonitor leads Prometheus to each exporter
    Same as `a ServiceMonitor selects each exporter`.
    Then a ServiceMonitor selects each exporter

  @step
  Scenario: every series that alerts ask for is shown by an exporter, or is one of the cache's own client
    Same as `every metric in the alerts comes from an exporter or from the cache client`.
    Then every metric in the alerts comes from an exporter or from the cache client

  @step
  Scenario: every series that the dashboard asks for is shown by an exporter, or is one of the cache's own client
    Same as `every metric in the dashboard comes from an exporter or from the cache client`.
    Then every metric in the dashboard comes from an exporter or from the cache client

  @step
  Scenario: the dashboard "<uid>" is there, and Prometheus understands its queries
    Same as `the dashboard "redis" exists, and its queries are valid`.
    Then the dashboard "<uid>" exists, and its queries are valid

  @step
  Scenario: the way to Redis is open again
    Same as `the network partition is healed`.
    When the network partition is healed

  @step
  Scenario: the claim "<name>" in namespace "<namespace>" asks for "<size>"
    Same as `the field "/spec/resources/requests/storage" of the object "PersistentVolumeClaim/data" is 10Gi`.
    Then the object "<namespace>/PersistentVolumeClaim/<name>" is present
    And the field "/spec/resources/requests/storage" of the object "<namespace>/PersistentVolumeClaim/<name>" is "<size>"

  @step
  Scenario: the claim "<name>" in namespace "<namespace>" has the only access mode "<mode>"
    Same as `the field "/spec/accessModes" of the object "PersistentVolumeClaim/data" is '["ReadWriteOnce"]'`.
    Then the object "<namespace>/PersistentVolumeClaim/<name>" is present
    And the field "/spec/accessModes" of the object "<namespace>/PersistentVolumeClaim/<name>" is '["<mode>"]'

  @step
  Scenario: the claim "<name>" in namespace "<namespace>" names no storage class
    Same as `the field "/spec/storageClassName" of the object "PersistentVolumeClaim/data" is absent`, and so is the older annotation.
    Then the object "<namespace>/PersistentVolumeClaim/<name>" is present
    And the field "/metadata/annotations/volume.beta.kubernetes.io~1storage-class" of the object "<namespace>/PersistentVolumeClaim/<name>" is absent
    And the field "/spec/storageClassName" of the object "<namespace>/PersistentVolumeClaim/<name>" is absent

  @step
  Scenario: the snapshot is there
    Same as `"INFO persistence" is sent to the master`, until `rdb_changes_since_last_save` is 0.
    When "INFO persistence" is sent to the master
    Then the field "rdb_changes_since_last_save" of the answer is 0 within 20 seconds

  @step
  Scenario: Redis does not start, and names the line "<line>"
    Same as `Redis does not start, and logs ">>> 'maxmemory lots'"`.
    Then Redis does not start, and logs ">>> '<line>'"

  @step
  Scenario: Redis requests "<cpu>" of cpu and "<memory>" of memory
    Same as `the field "/resources/requests/cpu" of the Redis container is "100m"`, and so for its memory.
    Then the field "/resources/requests/cpu" of the Redis container is "<cpu>"
    And the field "/resources/requests/memory" of the Redis container is "<memory>"

  @step
  Scenario: Redis is limited to "<cpu>" of cpu and "<memory>" of memory
    Same as `the field "/resources/limits/cpu" of the Redis container is "500m"`, and so for its memory.
    Then the field "/resources/limits/cpu" of the Redis container is "<cpu>"
    And the field "/resources/limits/memory" of the Redis container is "<memory>"
