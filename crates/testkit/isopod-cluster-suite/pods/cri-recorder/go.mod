module cri-recorder

go 1.24.0

require (
	google.golang.org/grpc v1.81.0
	k8s.io/cri-api v0.34.3
)
