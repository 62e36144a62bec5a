Feature: Procedures

  @step
  Scenario: a procedure runs "<commands>"
    When the document's commands are run
      """
      <commands>
      """

  @step
  Scenario: a procedure restarts Redis
    When the document's commands are run
      """
      kubectl rollout restart statefulset/redis
      kubectl rollout status statefulset/redis
      kubectl exec redis-0 -- sh -c 'until redis-cli ping; do sleep 0.2; done'
      """

  @step
  Scenario: a procedure deletes no pod
    When the document's commands are run
      """
      kubectl delete pod -l app=cache
      """

  @step
  Scenario: a procedure saves a backup
    When the document's commands are run
      """
      kubectl exec redis-0 -- redis-cli SAVE
      kubectl cp redis-0:/data/dump.rdb backup.rdb
      """

  @step
  Scenario: a procedure restores it as "<file>"
    When the document's commands are run
      """
      kubectl cp backup.rdb redis-0:/data/<file>
      kubectl delete pod redis-0
      """

  @step
  Scenario: the snapshot is complete
    When "INFO persistence" is sent to the master
    Then the field "rdb_changes_since_last_save" of the answer is 0 within 20 seconds
