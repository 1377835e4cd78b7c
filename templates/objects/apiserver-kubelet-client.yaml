# Authorizes the API servers to use the kubelet API for logs, exec, port-forward and
# metrics. A certificate in the group system:masters would need no binding, but its
# permissions could not be restricted or revoked.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: kinstall:apiserver-kubelet-client
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: system:kubelet-api-admin
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: User
  # name
