# One control plane and three workers. Each broker has its own node, so that tests can stop one.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: dunlin
nodes:
  - role: control-plane
  - role: worker
  - role: worker
  - role: worker
