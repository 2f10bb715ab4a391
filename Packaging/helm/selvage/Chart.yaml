apiVersion: v2
name: selvage
description: Pod network, Services, load balancers and NetworkPolicy for Kubernetes
type: application
version: 0.8.0
appVersion: 0.8.0
# Joining needs service account tokens that name their Node.
kubeVersion: ">=1.30.0-0"
