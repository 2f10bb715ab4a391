apiVersion: v1
kind: ServiceAccount
metadata:
  name: selvage
  namespace: {{ .Release.Namespace }}
  labels: { app.kubernetes.io/name: selvage }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: selvage
  labels: { app.kubernetes.io/name: selvage }
rules:
  - { apiGroups: [""], resources: [namespaces, nodes, pods, services], verbs: [list, watch] }
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch] }
  - { apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch] }
  - { apiGroups: [policy.networking.k8s.io], resources: [clusternetworkpolicies], verbs: [list, watch] }
  - { apiGroups: [""], resources: [services/status], verbs: [patch] }
  - { apiGroups: [""], resources: [events], verbs: [create] }
  - { apiGroups: [networking.k8s.io], resources: [servicecidrs], verbs: [list, watch] }
  # A member verifies the token and the addresses of a joining pod.
  - { apiGroups: [authentication.k8s.io], resources: [tokenreviews], verbs: [create] }
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
  # For NetworkUnavailable and the membership annotation.
  - { apiGroups: [""], resources: [nodes/status], verbs: [patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: selvage
  labels: { app.kubernetes.io/name: selvage }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: selvage }
subjects:
  - kind: ServiceAccount
    name: selvage
    namespace: {{ .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: selvage
  namespace: {{ .Release.Namespace }}
  labels: { app.kubernetes.io/name: selvage }
rules:
  - { apiGroups: [""], resources: [configmaps], resourceNames: [selvage-config, selvage-cluster], verbs: [get, list, watch] }
  - { apiGroups: [""], resources: [configmaps], resourceNames: [selvage-cluster], verbs: [{{ ternary "delete" "update" .Values.cleanup }}] }
  # For selvage-cluster. RBAC can't restrict this verb to a name.
  - { apiGroups: [""], resources: [configmaps], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: selvage
  namespace: {{ .Release.Namespace }}
  labels: { app.kubernetes.io/name: selvage }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: selvage }
subjects:
  - kind: ServiceAccount
    name: selvage
    namespace: {{ .Release.Namespace }}
