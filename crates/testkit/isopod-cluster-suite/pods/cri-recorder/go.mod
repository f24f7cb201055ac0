module cri-recorder

go 1.26.0

require (
	google.golang.org/grpc v1.81.0
	k8s.io/cri-api v0.37.3
)
