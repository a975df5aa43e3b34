# The KMS v2 plugin as a static pod. Set the image and the addresses, and copy this file to /etc/kubernetes/manifests
# on each control plane machine. See docs/integrations/kubernetes-secrets.md.
apiVersion: v1
kind: Pod
metadata:
  name: lockstep-kubernetes
  namespace: kube-system
spec:
  hostNetwork: true # the pod network needs the API server, which needs this pod
  priorityClassName: system-node-critical
  priority: 2000001000 # the value of system-node-critical, because the kubelet does not look up the class
  containers:
    - name: plugin
      image: registry.example.com/lockstep:v1
      args:
        - kubernetes
        - --socket=/run/lockstep-kubernetes/kms.sock
        - --key=alias/k8s
        - --credentials=/etc/lockstep-kubernetes/credentials
      env:
        - name: LOCKSTEP_ADDR
          value: https://kms1.example.com:8200,https://kms2.example.com:8200,https://kms3.example.com:8200
        - name: LOCKSTEP_CACERT
          value: /etc/lockstep-kubernetes/ca.pem
      resources:
        requests: {cpu: 10m, memory: 64Mi}
      securityContext:
        runAsUser: 0 # the owner of both directories
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
        seccompProfile: {type: RuntimeDefault}
      volumeMounts:
        - {name: socket, mountPath: /run/lockstep-kubernetes}
        - {name: settings, mountPath: /etc/lockstep-kubernetes, readOnly: true}
  volumes: # mount directories, because a mounted file is not updated when it is replaced on the host
    - name: socket
      hostPath: {path: /run/lockstep-kubernetes, type: DirectoryOrCreate}
    - name: settings
      hostPath: {path: /etc/lockstep-kubernetes, type: Directory}
