// Command cri-recorder relays CRI calls to a runtime, and prints those that create something.
//
//	cri-recorder LISTEN.sock RUNTIME.sock >requests.jsonl
//
// It decodes with Kubernetes' own schema, so it also shows fields that isopod does not know.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	cri "k8s.io/cri-api/pkg/apis/runtime/v1"
)

// relay passes on one call. Each CRI call has exactly one request.
func relay(runtime *grpc.ClientConn, client grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(client)
	// An empty message keeps all fields as unknown ones, and writes them again.
	var request proto.Message = &emptypb.Empty{}
	isRecorded := true
	switch path.Base(method) {
	case "RunPodSandbox":
		request = &cri.RunPodSandboxRequest{}
	case "CreateContainer":
		request = &cri.CreateContainerRequest{}
	default:
		isRecorded = false
	}
	if err := client.RecvMsg(request); err != nil {
		return err
	}
	if isRecorded {
		text, err := protojson.Marshal(request)
		if err != nil {
			return err
		}
		fmt.Printf("{%q: %s}\n", path.Base(method), text)
	}

	headers, _ := metadata.FromIncomingContext(client.Context())
	context := metadata.NewOutgoingContext(client.Context(), headers)
	call, err := runtime.NewStream(context, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return err
	}
	if err := call.SendMsg(request); err != nil {
		return err
	}
	if _, err := call.Header(); err == nil && path.Base(method) == "GetContainerEvents" {
		// The client waits for the headers, long before the first event.
		if err := client.SendHeader(nil); err != nil {
			return err
		}
	}
	for {
		response := &emptypb.Empty{}
		if err := call.RecvMsg(response); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := client.SendMsg(response); err != nil {
			return err
		}
	}
}

func main() {
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	runtime, err := grpc.NewClient("unix://"+os.Args[2], plain)
	if err != nil {
		log.Fatal(err)
	}
	listener, err := net.Listen("unix", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	handler := func(_ any, client grpc.ServerStream) error { return relay(runtime, client) }
	log.Fatal(grpc.NewServer(grpc.UnknownServiceHandler(handler)).Serve(listener))
}
