# Three nodes of Locus: see ../README.md, which also makes the secret with their certificate.
apiVersion: v1
kind: Service
metadata:
  name: locus
  labels: {app: locus}
spec:
  # Without an address of its own, the service gives each pod a name: locus-0.locus.NAMESPACE.svc.
  clusterIP: None
  # Nodes must find each other to become ready.
  publishNotReadyAddresses: true
  selector: {app: locus}
  ports:
    - {name: grpc, port: 7400}
    - {name: gossip, port: 17400}
    - {name: gossip-udp, port: 17400, protocol: UDP}
    - {name: http, port: 27400}
---
# One address for clients, which leads to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: locus-client
  labels: {app: locus}
spec:
  selector: {app: locus}
  ports:
    - {name: grpc, port: 7400}
    - {name: http, port: 27400}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: locus
spec:
  # Every range has a replica on three nodes, and needs two of them.
  maxUnavailable: 1
  selector:
    matchLabels: {app: locus}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: locus
  labels: {app: locus}
spec:
  serviceName: locus
  replicas: 3
  # After all pods were stopped, none of them is ready before a second one runs.
  podManagementPolicy: Parallel
  # A node that has restarted takes its leases back before the next one stops.
  minReadySeconds: 30
  selector:
    matchLabels: {app: locus}
  template:
    metadata:
      labels: {app: locus}
    spec:
      terminationGracePeriodSeconds: 120
      securityContext: {runAsNonRoot: true, runAsUser: 7400, runAsGroup: 7400, fsGroup: 7400, seccompProfile: {type: RuntimeDefault}}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: locus}
      topologySpreadConstraints:
        # DoNotSchedule would keep the pods off machines without the label.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: locus}
      containers:
        - name: locus
          image: locus
          imagePullPolicy: IfNotPresent
          # All pods have the same --join, so none creates a cluster before "locus init".
          args:
            - start
            - --data=/data
            - --listen=0.0.0.0:7400
            - --http-listen=0.0.0.0:27400
            - --advertise=$(POD).locus.$(NAMESPACE).svc
            - --gossip-advertise=$(POD_IP) # DNS may still have the address of the previous pod
            - --join=locus-0.locus.$(NAMESPACE).svc:7400,locus-1.locus.$(NAMESPACE).svc:7400,locus-2.locus.$(NAMESPACE).svc:7400
            - --region=$(REGION)
            - --zone=$(ZONE)
            - --tls-node-name=node.locus.internal
            - --log-format=json
          env:
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            # Kubernetes 1.35 and later copy these labels from the machine to the pod. A missing label gives an empty value,
            # and a node without a region or zone.
            - {name: REGION, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/region']"}}}
            - {name: ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}}
            - {name: LOCUS_TLS_CA, value: /certs/ca.pem}
            - {name: LOCUS_TLS_CERT, value: /certs/node.pem}
            - {name: LOCUS_TLS_KEY, value: /certs/node.key}
            - {name: LOCUS_GOSSIP_KEY, valueFrom: {secretKeyRef: {name: locus, key: gossip-key}}}
            - {name: GOMEMLIMIT, value: 3600MiB} # a little less than the limit below
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: gossip, containerPort: 17400}
            - {name: gossip-udp, containerPort: 17400, protocol: UDP}
            - {name: http, containerPort: 27400}
          # Opening the data may take long. A node that waits for its cluster is healthy, but not ready.
          startupProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 720
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /healthz, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 4Gi}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: certs, mountPath: /certs, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        - name: certs
          secret: {secretName: locus, defaultMode: 0440}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
