apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: { name: notes }
spec:
  groups:
    - name: notes
      rules:
        - { alert: NotesPileUp, expr: notes_waiting > 500, for: 5m }
        - { alert: NotesFail, expr: "rate(notes_failed_total[5m]) > 1", for: 5m }
