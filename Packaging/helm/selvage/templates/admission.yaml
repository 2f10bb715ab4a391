{{- if ne (toString .Values.admissionPolicy) "false" }}
{{- $account := printf "request.userInfo.username == 'system:serviceaccount:%s:selvage'" .Release.Namespace }}
{{- $node := "request.userInfo.?extra[?'authentication.kubernetes.io/node-name'].orValue([''])[0]" }}
# RBAC can't limit a DaemonSet's pod to its own Node. Its token names that Node.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: selvage
  labels: { app.kubernetes.io/name: selvage }
spec:
  matchConstraints:
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [nodes/status] }
      - { apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps] }
  matchConditions:
    - { name: selvage, expression: {{ quote $account }} }
  validations:
    - expression: {{ printf "request.resource.resource != 'nodes' || object.metadata.name == %s" $node | quote }}
      message: a Selvage pod may change only its own Node
    - expression: "request.resource.resource != 'nodes' || object.metadata.?labels.orValue({}) == oldObject.metadata.?labels.orValue({})"
      message: a Selvage pod may not change the labels of a Node
    - expression: "request.resource.resource != 'nodes' || object.?status.?addresses.orValue([]) == oldObject.?status.?addresses.orValue([])"
      message: a Selvage pod may not change the addresses of a Node
    - expression: "request.resource.resource != 'configmaps' || object.metadata.name == 'selvage-cluster'"
      message: a Selvage pod may create only the ConfigMap selvage-cluster
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: selvage
  labels: { app.kubernetes.io/name: selvage }
spec:
  policyName: selvage
  validationActions: [Deny]
{{- if .Values.restrictWorkers }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: selvage-voters
  labels: { app.kubernetes.io/name: selvage }
spec:
  paramKind: { apiVersion: v1, kind: ConfigMap }
  matchConstraints:
    resourceRules:
      - { apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [services/status, configmaps] }
  matchConditions:
    - { name: selvage, expression: {{ quote $account }} }
  variables:
    - { name: voters, expression: "params.?data.?voters.orValue('')" }
  validations:
    - expression: {{ printf "variables.voters == '' || %s in variables.voters.split(' ')" $node | quote }}
      message: only the Selvage pods of voters may write this; after a recovery on a worker, delete the ConfigMap selvage-cluster
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: selvage-voters
  labels: { app.kubernetes.io/name: selvage }
spec:
  policyName: selvage-voters
  paramRef: { name: selvage-cluster, namespace: {{ .Release.Namespace }}, parameterNotFoundAction: Allow }
  validationActions: [Deny]
{{- end }}
{{- end }}
