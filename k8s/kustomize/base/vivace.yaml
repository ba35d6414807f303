# Made from the chart by `make chart-pages`. Change it by a kustomization, such as ../example.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: vivace
  labels:
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: vivace-overrides
  labels:
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
data:
  overrides.yaml: 'defaults: {}

    tenants: {}

    '
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-compactor
  labels:
    app.kubernetes.io/component: compactor
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  type: ClusterIP
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: compactor
  ports:
  - name: http-metrics
    port: 3200
    targetPort: http-metrics
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-distributor
  labels:
    app.kubernetes.io/component: distributor
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: distributor
  ports:
  - name: grpc-otlp
    port: 4317
    targetPort: grpc-otlp
  - name: http-metrics
    port: 3200
    targetPort: http-metrics
  - name: http-otlp
    port: 4318
    targetPort: http-otlp
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-distributor-discovery
  labels:
    app.kubernetes.io/component: distributor
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: distributor
  ports:
  - name: grpc-otlp
    port: 4317
    targetPort: grpc-otlp
  - name: http-otlp
    port: 4318
    targetPort: http-otlp
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-ingester
  labels:
    app.kubernetes.io/component: ingester
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  type: ClusterIP
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: ingester
  ports:
  - name: grpc
    port: 9095
    targetPort: grpc
  - name: http-metrics
    port: 3200
    targetPort: http-metrics
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-prober
  labels:
    app.kubernetes.io/component: prober
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  type: ClusterIP
  clusterIP: None
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: prober
  ports:
  - name: probe-metrics
    port: 3201
    targetPort: probe-metrics
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-querier
  labels:
    app.kubernetes.io/component: querier
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  type: ClusterIP
  clusterIP: None
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: querier
  ports:
  - name: grpc
    port: 9095
    targetPort: grpc
  - name: http-metrics
    port: 3200
    targetPort: http-metrics
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-query-frontend
  labels:
    app.kubernetes.io/component: query-frontend
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: query-frontend
  ports:
  - name: grpc
    port: 9095
    targetPort: grpc
  - name: http-metrics
    port: 3200
    targetPort: http-metrics
---
apiVersion: v1
kind: Service
metadata:
  name: vivace-query-frontend-discovery
  labels:
    app.kubernetes.io/component: query-frontend
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: vivace
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/component: query-frontend
  ports:
  - name: grpc
    port: 9095
    targetPort: grpc
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivace-compactor
  labels:
    app.kubernetes.io/component: compactor
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  replicas: 1
  revisionHistoryLimit: 10
  minReadySeconds: 0
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: vivace
      app.kubernetes.io/instance: vivace
      app.kubernetes.io/component: compactor
  template:
    metadata:
      labels:
        app.kubernetes.io/component: compactor
        app.kubernetes.io/instance: vivace
        app.kubernetes.io/name: vivace
    spec:
      serviceAccountName: vivace
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: compactor
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: compactor
      containers:
      - name: compactor
        image: vivace:0.8.0
        imagePullPolicy: IfNotPresent
        args:
        - compactor
        env:
        - name: VIVACE_GRPC_LISTEN
          value: 0.0.0.0:9095
        - name: VIVACE_HTTP_LISTEN
          value: 0.0.0.0:3200
        - name: VIVACE_KAFKA_RACK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: VIVACE_KAFKA_TOPICS_CREATE
          value: 'true'
        - name: VIVACE_LISTEN_IP
          value: 0.0.0.0
        - name: VIVACE_LOG_FORMAT
          value: json
        - name: VIVACE_OVERRIDES_FILE
          value: /etc/vivace/overrides/overrides.yaml
        - name: VIVACE_SHUTDOWN_GRACE
          value: 45s
        - name: VIVACE_TOPICS_GROW
          value: 'true'
        envFrom:
        - configMapRef:
            name: vivace-settings
        - secretRef:
            name: vivace-credentials
            optional: true
        ports:
        - name: http-metrics
          containerPort: 3200
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 1
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /ready
            port: http-metrics
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            cpu: 500m
            memory: 700Mi
          requests:
            cpu: 300m
            memory: 400Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/vivace/overrides
          name: overrides
          readOnly: true
      volumes:
      - configMap:
          name: vivace-overrides
        name: overrides
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivace-distributor
  labels:
    app.kubernetes.io/component: distributor
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  replicas: 1
  revisionHistoryLimit: 10
  minReadySeconds: 0
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: vivace
      app.kubernetes.io/instance: vivace
      app.kubernetes.io/component: distributor
  template:
    metadata:
      labels:
        app.kubernetes.io/component: distributor
        app.kubernetes.io/instance: vivace
        app.kubernetes.io/name: vivace
    spec:
      serviceAccountName: vivace
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: distributor
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: distributor
      containers:
      - name: distributor
        image: vivace:0.8.0
        imagePullPolicy: IfNotPresent
        args:
        - distributor
        env:
        - name: VIVACE_DISTRIBUTOR_GRPC_LISTEN
          value: 0.0.0.0:4317
        - name: VIVACE_DISTRIBUTOR_HTTP_LISTEN
          value: 0.0.0.0:4318
        - name: VIVACE_GRPC_LISTEN
          value: 0.0.0.0:9095
        - name: VIVACE_HTTP_LISTEN
          value: 0.0.0.0:3200
        - name: VIVACE_KAFKA_RACK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: VIVACE_KAFKA_TOPICS_CREATE
          value: 'true'
        - name: VIVACE_LISTEN_IP
          value: 0.0.0.0
        - name: VIVACE_LOG_FORMAT
          value: json
        - name: VIVACE_OVERRIDES_FILE
          value: /etc/vivace/overrides/overrides.yaml
        - name: VIVACE_SHUTDOWN_GRACE
          value: 45s
        - name: VIVACE_TOPICS_GROW
          value: 'true'
        envFrom:
        - configMapRef:
            name: vivace-settings
        - secretRef:
            name: vivace-credentials
            optional: true
        ports:
        - name: grpc-otlp
          containerPort: 4317
        - name: http-metrics
          containerPort: 3200
        - name: http-otlp
          containerPort: 4318
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 1
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /ready
            port: http-metrics
          periodSeconds: 5
          timeoutSeconds: 3
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        resources:
          limits:
            cpu: 400m
            memory: 400Mi
          requests:
            cpu: 200m
            memory: 200Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/vivace/overrides
          name: overrides
          readOnly: true
      volumes:
      - configMap:
          name: vivace-overrides
        name: overrides
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivace-ingester
  labels:
    app.kubernetes.io/component: ingester
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  replicas: 1
  revisionHistoryLimit: 10
  minReadySeconds: 0
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: vivace
      app.kubernetes.io/instance: vivace
      app.kubernetes.io/component: ingester
  template:
    metadata:
      labels:
        app.kubernetes.io/component: ingester
        app.kubernetes.io/instance: vivace
        app.kubernetes.io/name: vivace
    spec:
      serviceAccountName: vivace
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: ingester
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: ingester
      containers:
      - name: ingester
        image: vivace:0.8.0
        imagePullPolicy: IfNotPresent
        args:
        - ingester
        env:
        - name: POD_IP
          valueFrom:
            fieldRef:
              fieldPath: status.podIP
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: VIVACE_ADVERTISE_ADDRESS
          value: $(POD_IP):9095
        - name: VIVACE_GRPC_LISTEN
          value: 0.0.0.0:9095
        - name: VIVACE_HTTP_LISTEN
          value: 0.0.0.0:3200
        - name: VIVACE_INGESTER_INSTANCE
          value: $(POD_NAME)
        - name: VIVACE_KAFKA_RACK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: VIVACE_KAFKA_TOPICS_CREATE
          value: 'true'
        - name: VIVACE_LISTEN_IP
          value: 0.0.0.0
        - name: VIVACE_LOG_FORMAT
          value: json
        - name: VIVACE_OVERRIDES_FILE
          value: /etc/vivace/overrides/overrides.yaml
        - name: VIVACE_SHUTDOWN_GRACE
          value: 45s
        - name: VIVACE_TOPICS_GROW
          value: 'true'
        envFrom:
        - configMapRef:
            name: vivace-settings
        - secretRef:
            name: vivace-credentials
            optional: true
        ports:
        - name: grpc
          containerPort: 9095
        - name: http-metrics
          containerPort: 3200
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 1
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /ready
            port: http-metrics
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            cpu: 500m
            memory: 600Mi
          requests:
            cpu: 300m
            memory: 300Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/vivace/overrides
          name: overrides
          readOnly: true
      volumes:
      - configMap:
          name: vivace-overrides
        name: overrides
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivace-prober
  labels:
    app.kubernetes.io/component: prober
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  replicas: 1
  revisionHistoryLimit: 10
  minReadySeconds: 0
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: vivace
      app.kubernetes.io/instance: vivace
      app.kubernetes.io/component: prober
  template:
    metadata:
      labels:
        app.kubernetes.io/component: prober
        app.kubernetes.io/instance: vivace
        app.kubernetes.io/name: vivace
    spec:
      serviceAccountName: vivace
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: prober
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: prober
      containers:
      - name: prober
        image: vivace:0.8.0
        imagePullPolicy: IfNotPresent
        args:
        - probe
        - --endpoint
        - http://vivace-query-frontend:3200
        - --otlp
        - http://vivace-distributor:4317
        - --rate=0.1
        - --listen=0.0.0.0:3201
        envFrom:
        - configMapRef:
            name: vivace-settings
        - secretRef:
            name: vivace-credentials
            optional: true
        ports:
        - name: probe-metrics
          containerPort: 3201
        startupProbe:
          httpGet:
            path: /live
            port: probe-metrics
            scheme: HTTP
          timeoutSeconds: 5
        livenessProbe:
          httpGet:
            path: /live
            port: probe-metrics
            scheme: HTTP
          timeoutSeconds: 5
        readinessProbe:
          httpGet:
            path: /live
            port: probe-metrics
            scheme: HTTP
          timeoutSeconds: 5
        resources:
          limits:
            memory: 128Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivace-querier
  labels:
    app.kubernetes.io/component: querier
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  replicas: 1
  revisionHistoryLimit: 10
  minReadySeconds: 0
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: vivace
      app.kubernetes.io/instance: vivace
      app.kubernetes.io/component: querier
  template:
    metadata:
      labels:
        app.kubernetes.io/component: querier
        app.kubernetes.io/instance: vivace
        app.kubernetes.io/name: vivace
    spec:
      serviceAccountName: vivace
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: querier
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: querier
      containers:
      - name: querier
        image: vivace:0.8.0
        imagePullPolicy: IfNotPresent
        args:
        - querier
        env:
        - name: VIVACE_GRPC_LISTEN
          value: 0.0.0.0:9095
        - name: VIVACE_HTTP_LISTEN
          value: 0.0.0.0:3200
        - name: VIVACE_KAFKA_RACK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: VIVACE_KAFKA_TOPICS_CREATE
          value: 'true'
        - name: VIVACE_LISTEN_IP
          value: 0.0.0.0
        - name: VIVACE_LOG_FORMAT
          value: json
        - name: VIVACE_OVERRIDES_FILE
          value: /etc/vivace/overrides/overrides.yaml
        - name: VIVACE_SHUTDOWN_GRACE
          value: 45s
        - name: VIVACE_TOPICS_GROW
          value: 'true'
        envFrom:
        - configMapRef:
            name: vivace-settings
        - secretRef:
            name: vivace-credentials
            optional: true
        ports:
        - name: grpc
          containerPort: 9095
        - name: http-metrics
          containerPort: 3200
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 1
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /ready
            port: http-metrics
          periodSeconds: 5
          timeoutSeconds: 3
        resources:
          limits:
            cpu: 400m
            memory: 400Mi
          requests:
            cpu: 200m
            memory: 200Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/vivace/overrides
          name: overrides
          readOnly: true
      volumes:
      - configMap:
          name: vivace-overrides
        name: overrides
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vivace-query-frontend
  labels:
    app.kubernetes.io/component: query-frontend
    app.kubernetes.io/instance: vivace
    app.kubernetes.io/name: vivace
spec:
  replicas: 1
  revisionHistoryLimit: 10
  minReadySeconds: 0
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: vivace
      app.kubernetes.io/instance: vivace
      app.kubernetes.io/component: query-frontend
  template:
    metadata:
      labels:
        app.kubernetes.io/component: query-frontend
        app.kubernetes.io/instance: vivace
        app.kubernetes.io/name: vivace
    spec:
      serviceAccountName: vivace
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
      - topologyKey: kubernetes.io/hostname
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: query-frontend
      - topologyKey: topology.kubernetes.io/zone
        maxSkew: 1
        whenUnsatisfiable: ScheduleAnyway
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: vivace
            app.kubernetes.io/instance: vivace
            app.kubernetes.io/component: query-frontend
      containers:
      - name: query-frontend
        image: vivace:0.8.0
        imagePullPolicy: IfNotPresent
        args:
        - query-frontend
        env:
        - name: VIVACE_GRPC_LISTEN
          value: 0.0.0.0:9095
        - name: VIVACE_HTTP_LISTEN
          value: 0.0.0.0:3200
        - name: VIVACE_KAFKA_RACK
          valueFrom:
            fieldRef:
              fieldPath: metadata.labels['topology.kubernetes.io/zone']
        - name: VIVACE_KAFKA_TOPICS_CREATE
          value: 'true'
        - name: VIVACE_LISTEN_IP
          value: 0.0.0.0
        - name: VIVACE_LOG_FORMAT
          value: json
        - name: VIVACE_OVERRIDES_FILE
          value: /etc/vivace/overrides/overrides.yaml
        - name: VIVACE_QUERY_FRONTEND_QUERIERS
          value: vivace-querier:9095
        - name: VIVACE_QUERY_FRONTEND_STATUS_SOURCES
          value: vivace-compactor:3200,vivace-distributor-discovery:3200,vivace-ingester:3200,http://vivace-prober:3201,vivace-querier:3200,vivace-query-frontend-discovery:3200
        - name: VIVACE_SHUTDOWN_GRACE
          value: 45s
        - name: VIVACE_TOPICS_GROW
          value: 'true'
        envFrom:
        - configMapRef:
            name: vivace-settings
        - secretRef:
            name: vivace-credentials
            optional: true
        ports:
        - name: grpc
          containerPort: 9095
        - name: http-metrics
          containerPort: 3200
        startupProbe:
          failureThreshold: 60
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 1
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /live
            port: http-metrics
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          failureThreshold: 3
          httpGet:
            path: /ready
            port: http-metrics
          periodSeconds: 5
          timeoutSeconds: 3
        lifecycle:
          preStop:
            sleep:
              seconds: 5
        resources:
          limits:
            cpu: 500m
            memory: 500Mi
          requests:
            cpu: 300m
            memory: 300Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/vivace/overrides
          name: overrides
          readOnly: true
      volumes:
      - configMap:
          name: vivace-overrides
        name: overrides
