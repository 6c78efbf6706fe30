# One control plane and three workers. Each broker has its own node, so that tests can stop one.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: dunlin
nodes:
  - role: control-plane
    # The MQTT listener and the console of `make kind-up`.
    extraPortMappings:
      - {containerPort: 30883, hostPort: 30883, listenAddress: 127.0.0.1}
      - {containerPort: 30445, hostPort: 30445, listenAddress: 127.0.0.1}
  - role: worker
  - role: worker
  - role: worker
