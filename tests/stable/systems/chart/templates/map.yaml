apiVersion: v1
kind: ConfigMap
metadata: {name: "{{ .Release.Name }}"}
data: {all: "{{ .Values.first }} {{ .Values.second }} {{ .Release.Namespace }}"}
