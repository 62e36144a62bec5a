{apiVersion: v1, kind: Secret, metadata: {name: login}, type: Opaque}
