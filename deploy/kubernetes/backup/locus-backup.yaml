# A continuous backup of Locus to S3: see ../../README.md, which also makes its two secrets.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: locus-backup
  labels: {app: locus-backup}
spec:
  # During a rollout two pods run, which does no harm. They keep no state outside the repository.
  replicas: 1
  selector:
    matchLabels: {app: locus-backup}
  template:
    metadata:
      labels: {app: locus-backup}
    spec:
      automountServiceAccountToken: false
      securityContext: {runAsNonRoot: true, runAsUser: 7400, runAsGroup: 7400, fsGroup: 7400, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: backup
          image: locus
          imagePullPolicy: IfNotPresent
          args: [backup, follow, $(BACKUP_REPOSITORY), --init, --keep=14, --key-file=/keys/backup.key]
          envFrom:
            - secretRef: {name: locus-backup-s3}
          env:
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: LOCUS_ADDR, value: "locus-client.$(NAMESPACE).svc:7400"}
            - {name: LOCUS_TLS_CA, value: /keys/ca.pem}
            - {name: LOCUS_TLS_CERT, value: /keys/client.pem}
            - {name: LOCUS_TLS_KEY, value: /keys/client.key}
            - {name: GOMEMLIMIT, value: 900MiB} # a little less than the limit below
          resources:
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: keys, mountPath: /keys, readOnly: true}
      volumes:
        - name: keys
          secret: {secretName: locus-backup, defaultMode: 0440}
