# Three stations with their APIs, two relays, PostgreSQL and two bridges. See docs/operations/containers.md.
# Set the image's name and the relays' public URL, and route that URL to the Service `relay`.
apiVersion: v1
kind: Service
metadata: {name: stations}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # a station becomes ready only once it has reached a peer
  selector: {app: station}
  ports:
    - {name: hosts, port: 7001}
    - {name: stations, port: 7002}
    - {name: api, port: 8081}
    - {name: metrics, port: 9464}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: station}
spec:
  serviceName: stations
  replicas: 3
  podManagementPolicy: Parallel # for the same reason
  # A rolling update ignores the disruption budget, and would wait for ever for the first station of a new release.
  # The Job `upgrade` replaces the pods instead.
  updateStrategy: {type: OnDelete, rollingUpdate: null} # null clears the default in an existing StatefulSet
  selector: {matchLabels: {app: station}}
  template:
    metadata: {labels: {app: station, release: 0.7.0}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: # remove this to try it on one node
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: station}}
      containers:
        - name: station
          image: roamcast:0.7.0
          command: [mss-station, up, /data/station]
          env:
            - {name: ROAMCAST_GROUP, value: fleet}
            - {name: ROAMCAST_HOSTS, value: "{id}.stations:7001"}
            - {name: ROAMCAST_STATIONS, value: "{id}.stations:7002"}
            - {name: ROAMCAST_BIND_HOSTS, value: "*:7001"}
            - {name: ROAMCAST_BIND_STATIONS, value: "*:7002"}
            - {name: ROAMCAST_HTTP, value: "*:9464"}
            - name: ROAMCAST_PEERS
              value: https://station-0.stations:8081,https://station-1.stations:8081,https://station-2.stations:8081
            - {name: ROAMCAST_TOKEN_FILE, value: /etc/roamcast/admin-token}
            - {name: ROAMCAST_CA_FILE, value: /etc/roamcast/api.crt}
            - {name: ROAMCAST_PROFILE, value: open-signup}
            - {name: ROAMCAST_SETTINGS, value: "relays=wss://example.org/roamcast"}
            - {name: ROAMCAST_SECRET_ACCESS, value: group}
            - {name: ROAMCAST_LOG_FORMAT, value: json}
          startupProbe: {httpGet: {path: /healthz, port: 9464}, periodSeconds: 5, failureThreshold: 120}
          livenessProbe: {httpGet: {path: /healthz, port: 9464}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: 9464}, periodSeconds: 2, timeoutSeconds: 5}
          lifecycle: {preStop: {exec: {command: [sleep, "20"]}}} # outlasts the last requests of its API
          resources: {requests: {cpu: "1", memory: 1Gi}, limits: {memory: 2Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: station-secrets, mountPath: /etc/roamcast, readOnly: true}
        - name: api
          image: roamcast:0.7.0
          command:
            - mss-station
            - api
            - /data/station
            - --listen=*:8081
            - --token-file=/etc/roamcast/tokens
            - --certificate=/etc/roamcast/api.crt
            - --key=/etc/roamcast/api.key
            - --log-format=json
          env:
            - {name: ROAMCAST_SECRET_ACCESS, value: group}
          livenessProbe: {httpGet: {path: /healthz, port: 8081, scheme: HTTPS}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /healthz, port: 8081, scheme: HTTPS}, timeoutSeconds: 5}
          lifecycle: {preStop: {exec: {command: [sleep, "10"]}}} # until the Service sends no more requests
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: api-secrets, mountPath: /etc/roamcast, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {}}
        - name: station-secrets
          secret: {secretName: roamcast-station, defaultMode: 288} # 0440
        - name: api-secrets
          secret: {secretName: roamcast-api, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: # a block device, not NFS
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: station}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: station}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: upgrade}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: upgrade}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [deletecollection]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: upgrade}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: upgrade}
subjects: [{kind: ServiceAccount, name: upgrade}]
---
# Restarts all stations of another release together. It runs the new image, so it stops nothing if that cannot be pulled.
apiVersion: batch/v1
kind: Job
metadata: {name: upgrade}
spec:
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 300 # so that a later `apply` runs it again
  template:
    spec:
      serviceAccountName: upgrade
      restartPolicy: Never
      enableServiceLinks: false
      securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: upgrade
          image: roamcast:0.7.0
          command: [python, /opt/restart_stations.py, /var/run/secrets/kubernetes.io/serviceaccount, 0.7.0]
          resources: {requests: {cpu: 10m, memory: 32Mi}, limits: {memory: 128Mi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: api}
spec:
  selector: {app: station}
  ports: [{port: 8081}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: relay}
spec:
  replicas: 2
  selector: {matchLabels: {app: relay}}
  template:
    metadata: {labels: {app: relay}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: relay}}
      containers:
        - name: relay
          image: roamcast:0.7.0
          command:
            - mss-station
            - relay
            - --listen=*:8080
            - --http=*:9465
            - --station=station-0=station-0.stations:7001
            - --station=station-1=station-1.stations:7001
            - --station=station-2=station-2.stations:7001
            - --log-format=json
          readinessProbe: {httpGet: {path: /healthz, port: 9465}, timeoutSeconds: 5}
          lifecycle: {preStop: {exec: {command: [sleep, "10"]}}}
          resources: {requests: {cpu: 250m, memory: 128Mi}, limits: {memory: 1Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: relay}
spec:
  selector: {app: relay}
  ports: [{port: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: bridge}
spec:
  replicas: 2
  selector: {matchLabels: {app: bridge}}
  template:
    metadata: {labels: {app: bridge}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: bridge}}
      containers:
        - name: bridge
          image: roamcast:0.7.0
          command:
            - python
            - /opt/start_bridge.py # adds --hold-api with the peers, which holds back a sender that floods the inbox
            - /etc/roamcast
            - --http=*:9466
            - --inbox-max=1000000
            - --inbox-bytes-max=1GiB
            - --log-format=json
          env:
            - name: ROAMCAST_PEERS
              value: https://station-0.stations:8081,https://station-1.stations:8081,https://station-2.stations:8081
            - {name: ROAMCAST_DATABASE, value: "postgresql://roamcast@postgres:5432/roamcast"}
          startupProbe: {httpGet: {path: /healthz, port: 9466}, periodSeconds: 5, failureThreshold: 120}
          livenessProbe: {httpGet: {path: /healthz, port: 9466}, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: 9466}, timeoutSeconds: 5}
          resources: {requests: {cpu: 250m, memory: 128Mi}, limits: {memory: 1Gi}}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: secrets, mountPath: /etc/roamcast, readOnly: true}
      volumes:
        - {name: tmp, emptyDir: {medium: Memory}}
        - name: secrets
          secret: {secretName: roamcast-bridge, defaultMode: 288} # 0440
---
# One PostgreSQL without replica or backup, to try things out. In production, use your application's database.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: postgres}
spec:
  serviceName: postgres
  replicas: 1
  selector: {matchLabels: {app: postgres}}
  template:
    metadata: {labels: {app: postgres}}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: postgres
          image: postgres:17
          env:
            - {name: POSTGRES_PASSWORD_FILE, value: /etc/roamcast/superuser-password}
            - {name: PGDATA, value: /data/postgres}
          readinessProbe: {exec: {command: [pg_isready, --host=127.0.0.1, --username=roamcast]}, timeoutSeconds: 5}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /etc/roamcast, readOnly: true}
            - {name: secrets, mountPath: /docker-entrypoint-initdb.d, readOnly: true} # for create-role.sql
      volumes:
        - name: secrets
          secret: {secretName: roamcast-postgres, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: postgres}
spec:
  selector: {app: postgres}
  ports: [{port: 5432}]
