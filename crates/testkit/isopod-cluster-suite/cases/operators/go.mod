module operators

go 1.26.0

require (
	github.com/container-storage-interface/spec v1.13.0
	github.com/kubernetes-csi/external-resizer/v2 v2.3.1
	k8s.io/kubelet v0.37.1
	sigs.k8s.io/controller-runtime v0.25.3
)
