# The service account that an existing Selvage cluster uses to serve Kubernetes as a tenant. The Helm chart doesn't need
# this file.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: selvage
  namespace: kube-system
  labels: { app.kubernetes.io/name: selvage }
---
apiVersion: v1
kind: Secret
metadata:
  name: selvage
  namespace: kube-system
  labels: { app.kubernetes.io/name: selvage }
  annotations: { kubernetes.io/service-account.name: selvage }
type: kubernetes.io/service-account-token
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
    namespace: kube-system
