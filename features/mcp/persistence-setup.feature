Feature: Redis persistence for the MCP servers
  The guarantees of the document "Redis Persistence Setup for MCP Servers".
  These scenarios kill processes and do not cut the power, so the page cache survives.
  Steps after "the rest is only recommended" go beyond the document, and give warnings.
  The tag `variant` marks a further way to try a guarantee. In a step, a variant is an overlay of the manifests.

  @step
  Scenario: the claim "<name>" in namespace "<namespace>" asks for "<size>"
    Then the object "<namespace>/PersistentVolumeClaim/<name>" is present
    And the field "/spec/resources/requests/storage" of the object "<namespace>/PersistentVolumeClaim/<name>" is "<size>"

  @step
  Scenario: the claim "<name>" in namespace "<namespace>" has the only access mode "<mode>"
    Then the object "<namespace>/PersistentVolumeClaim/<name>" is present
    And the field "/spec/accessModes" of the object "<namespace>/PersistentVolumeClaim/<name>" is '["<mode>"]'

  @step
  Scenario: the claim "<name>" in namespace "<namespace>" names no storage class
    Then the object "<namespace>/PersistentVolumeClaim/<name>" is present
    And the field "/metadata/annotations/volume.beta.kubernetes.io~1storage-class" of the object "<namespace>/PersistentVolumeClaim/<name>" is absent
    And the field "/spec/storageClassName" of the object "<namespace>/PersistentVolumeClaim/<name>" is absent

  @MCP-P1
  Rule: The claim redis-data-pvc requests 10Gi with ReadWriteOnce and the default storage class
    Section "Redis PersistentVolumeClaim".

    Scenario: the claim requests 10Gi
      Given the manifests
      Then the claim "redis-data-pvc" in namespace "mcp" asks for "10Gi"

    Scenario: the only access mode is ReadWriteOnce
      Given the manifests
      Then the claim "redis-data-pvc" in namespace "mcp" has the only access mode "ReadWriteOnce"

    Scenario: the claim names no storage class
      Kubernetes still reads the older annotation too.

      Given the manifests
      Then the claim "redis-data-pvc" in namespace "mcp" names no storage class

  @MCP-P2
  Rule: Redis mounts the claim, not an emptyDir, at its data directory
    Section "Redis Deployment Update".

    Scenario: the manifests mount the claim at the data directory
      Given the manifests
      Then Redis mounts the claim "redis-data-pvc" at its data directory

    @shared
    Scenario: the running Redis saves to the claim
      Given Redis runs
      Then the data directory of the running Redis is on the claim "redis-data-pvc"

  @MCP-P3
  Rule: The append-only file is enabled and stored on the claim
    Section "Redis Deployment Update", "Data Not Persisting".

    @shared
    Scenario: appendonly is yes
      Given Redis runs
      Then the setting "appendonly" of Redis is "yes"

    @shared
    Scenario: writes reach the append-only files on the claim
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      Then the append-only files are on the claim "redis-data-pvc" and are not empty

    @shared
    Scenario: the file appendonly.aof does not exist
      The document expects appendonly.aof in /data. Since version 7, Redis writes the folder appendonlydir instead.

      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      Then the data directory holds "appendonlydir"
      And the data directory does not hold "appendonly.aof"
      And this refutes the document: "Redis 7 writes the folder appendonlydir, not the file appendonly.aof"

  @MCP-P4
  Rule: One apply deploys everything, including the claim
    Sections "Kustomization Update", "Apply Changes". The document applies the claim before the Deployment, but the order does not matter.

    @deploys
    Scenario: the manifests are applied to an empty cluster
      When the manifests are applied
      Then the claim "redis-data-pvc" in namespace "mcp" is bound within 60 seconds
      And Redis is ready within 60 seconds
      And clients reach Redis through a Service

    @variant
    Scenario: the claim is applied after the Deployment
      When the manifests are applied without the claim "redis-data-pvc"
      Then the Redis pod waits for its claim
      When the claim "redis-data-pvc" is applied as well
      Then Redis is ready within 60 seconds

  @MCP-P5
  Rule: A restart of the Redis pod keeps every tenant
    Section "Persistence Guarantees", "After (PVC)".
    Our example: Redis also has appendfsync always, the strategy Recreate and a lock on its data. Without them, a pod that is killed or replaced can lose its last writes.

    Scenario Outline: the Redis pod is <fault> while tenants register
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      And tenants keep registering
      When Redis is <fault>
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost

      @demo
      Examples:
        | fault   |
        | deleted |

      Examples:
        | fault  |
        | killed |

    @variant
    Scenario: a rollout never runs two Redis on the claim
      Given Redis runs
      And tenants keep registering
      When Redis is rolled out
      Then no two Redis served at the same time
      And no acknowledged writes are lost

    @long @disruptive @variant
    Scenario: the node of Redis is lost and comes back
      The volume is tied to its node, so the new pod waits for that node.

      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the node of Redis is lost
      Then the new pod is Pending because its volume is on another node
      When the fault is healed
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost

    @disruptive @variant
    Scenario: the node of Redis is drained for an upgrade, and uncordoned
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the node of Redis is drained
      Then the new pod is Pending because its volume is on another node
      When the fault is healed
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost

  @MCP-P6
  Rule: With an emptyDir, a restart of the Redis pod loses the data
    Section "Persistence Guarantees", "Before (emptyDir)". The document states this loss, so it is tested too.

    Scenario: the Redis pod is deleted
      Given Redis runs from the variant "emptydir"
      And clients have written tenants to databases 0, 1 and 2
      When Redis is deleted
      Then Redis is ready within 60 seconds
      And all acknowledged writes are lost

    @variant
    Scenario: a container restart keeps the data
      Given Redis runs from the variant "emptydir"
      And clients have written tenants to databases 0, 1 and 2
      When Redis is killed
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost

  @MCP-P7
  Rule: A restart of an MCP server keeps the tenants, with or without the claim
    Section "Persistence Guarantees": the server loads them from Redis, whichever volume Redis uses.

    Scenario Outline: the server is <fault> while Redis keeps running
      Given Redis runs from the variant "emptydir"
      And the tenant "acme" is registered at the "MCP" server
      When the "MCP" server is <fault>
      Then the "MCP" server works for the tenant "acme" as before

      Examples:
        | fault      |
        | killed     |
        | rolled out |

    Scenario: the server is deleted, and Redis keeps its data on the claim
      Given Redis runs
      And the tenant "acme" is registered at the "MCP" server
      When the "MCP" server is deleted
      Then the "MCP" server works for the tenant "acme" as before

  @MCP-P8
  Rule: A restart of the cluster keeps the data
    Section "Persistence Guarantees": the claim survives.

    @disruptive
    Scenario: all pods stop, and only the volumes remain
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the whole cluster is stopped and started
      Then Redis is ready within 60 seconds
      And no acknowledged writes are lost

  @MCP-P9
  Rule: Each server has its own database number and port, and the table lists them
    Section "Redis Database Pattern": postgres 0 and 8001, minio 1 and 8002, pdf-generator 2 and 8003, calculator none and 8000; next is 3.

    Scenario: the table matches the document
      Given the manifests
      Then the table in "REDIS_DATABASE_PATTERN.md" reads
        | Server        | Redis DB | Port |
        | postgres      | 0        | 8001 |
        | minio         | 1        | 8002 |
        | pdf-generator | 2        | 8003 |
        | calculator    | N/A      | 8000 |
      And the next available database in "REDIS_DATABASE_PATTERN.md" is not in use

    Scenario: the servers are configured as the document says
      Given the manifests
      Then the servers use these databases
        | Port | Redis DB |
        | 8001 | 0        |
        | 8002 | 1        |
        | 8003 | 2        |
        | 8000 | none     |
      And no two servers share a database
      And the rest is only recommended
      And no other workload uses the database of a server
      And the table in "REDIS_DATABASE_PATTERN.md" matches the manifests of each server

  @MCP-P10
  Rule: Servers do not see each other's keys
    Section "Best Practices": database isolation.

    @shared
    Scenario: each server's keys are absent in every other server's database
      Given Redis runs
      When each server's tenants are written to the database that it is configured for
      Then no server sees the keys of another

  @MCP-P11
  Rule: A new server from the template registers tenants, keeps them and has its own database
    Section "Adding a New Multi-Tenant Server". The document's steps alone deploy nothing, because none adds the new file to the
    kustomization. The runbook adds it.

    @unless:runbook:add-server @side-check
    Scenario: a server from the template has its own database
      Given Redis runs
      When the server "reports" is added from the template
      And each server's tenants are written to the database that it is configured for
      Then no server sees the keys of another

    @unless:runbook:add-server
    Scenario: a server from the template keeps its tenants
      Given Redis runs
      When the server "reports" is added from the template
      And the tenant "acme" is registered at the "reports" server
      And the "reports" server is rolled out
      Then the "reports" server works for the tenant "acme" as before

    @if:runbook:add-server
    Scenario: a server is added with the runbook
      Given Redis runs
      When the runbook's "add-server" procedure is run in a copy of the manifests
      And the tenant "acme" is registered at the "reports" server
      Then the "reports" server has stored the tenant "acme" as JSON with all its parameters
      And no two servers share a database
      And the table in "REDIS_DATABASE_PATTERN.md" matches the manifests of each server
      When the "reports" server is rolled out
      Then the "reports" server works for the tenant "acme" as before

  @MCP-P12
  Rule: Switching to another storage class changes only one field
    Sections "Custom Storage Class", "Local Development".

    Scenario Outline: the variant "<class>" changes nothing else
      Given the manifests
      Then the variant "<class>" changes only the storage class of the claim "redis-data-pvc", to "<class>"

      Examples:
        | class      |
        | fast-ssd   |
        | local-path |

    Scenario Outline: the claim binds where the class "<class>" exists
      Given a cluster with the storage class "<class>"
      And Redis runs from the variant "<class>"
      Then the claim "redis-data-pvc" in namespace "mcp" is bound within 60 seconds
      And it is bound in the class "<class>"

      Examples:
        | class      |
        | fast-ssd   |
        | local-path |

    Scenario: the claim stays Pending if the class does not exist
      Given a cluster without the storage class "fast-ssd"
      When the variant "fast-ssd" is applied
      Then the claim "redis-data-pvc" in namespace "mcp" is Pending, and the event names "fast-ssd"

  @MCP-P13
  Rule: Without a default storage class the claim stays Pending, and an event says why
    Section "PVC Not Binding": the remedy is to set a class.

    @disruptive
    Scenario: the claim waits until a class is the default
      Given a cluster without a default storage class
      When the manifests are applied
      Then the claim "redis-data-pvc" in namespace "mcp" is Pending, and the event names "no storage class is set"
      When a default storage class is set
      Then the claim "redis-data-pvc" in namespace "mcp" is bound within 60 seconds
      And Redis is ready within 60 seconds

  @MCP-P14
  Rule: A backup made with redis-cli --rdb is complete; with the append-only file on, only a procedure restores it
    Section "Best Practices": backup strategy. The document says how to save and not how to restore.

    @variant @side-check
    Scenario Outline: with the append-only file on, a copied dump is ignored after the pod is <fault>
      On a graceful shutdown Redis overwrites the dump with its empty data set. After a kill the dump remains, but Redis does not load it.

      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the data is backed up and deleted, and the dump is copied into the data directory
      And Redis is <fault>
      Then Redis is ready within 60 seconds
      And all acknowledged writes are lost

      Examples:
        | fault   |
        | deleted |
        | killed  |

    @unless:runbook:restore @side-check
    Scenario: the document's backup is complete
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the document's procedure is run
        """
        kubectl exec -n $NAMESPACE $REDIS_POD -c $REDIS_CONTAINER -- $REDIS_CLI --rdb /tmp/dump.rdb
        kubectl cp $NAMESPACE/$REDIS_POD:/tmp/dump.rdb ./redis-backup.rdb -c $REDIS_CONTAINER
        """
      Then a new Redis that loads "redis-backup.rdb" has every acknowledged write

    @unless:runbook:restore
    Scenario: the dump is copied back
      Without a procedure of yours, this is the only restore to try. If Redis ignores the file, the guarantee is not tested.

      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the data is backed up and deleted, and the dump is copied into the data directory
      And Redis is killed
      Then Redis is ready within 60 seconds
      And the restore brings back every acknowledged write, or Redis ignores the file

    @if:runbook:restore
    Scenario: the runbook's backup and restore lose nothing
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the runbook's "backup" procedure is run
      And everything is deleted by FLUSHALL
      And the runbook's "restore" procedure is run
      Then Redis is ready within 5 minutes
      And no acknowledged writes are lost

  @MCP-P15
  Rule: A patch expands the claim to 20Gi, or is refused without losing data
    Section "Best Practices": storage scaling.

    Scenario: the claim is patched to 20Gi
      Given Redis runs
      And clients have written tenants to databases 0, 1 and 2
      When the claim "redis-data-pvc" in namespace "mcp" is patched to "20Gi"
      Then the volume has grown, or the patch was refused with a reason
      And no acknowledged writes are lost
