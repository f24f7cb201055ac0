// A CSI driver whose volumes need attachment, with its registrar. A volume is a tmpfs, so that a
// pod sees its size. The driver refuses every call that comes out of order.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"sync"
	"syscall"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	registration "k8s.io/kubelet/pkg/apis/pluginregistration/v1"
)

const (
	driverName   = "tmpfs.test.example"
	nodeID       = "machine-1"
	socket       = "/var/lib/kubelet/plugins_registry/tmpfs.sock"
	initialBytes = 1 << 20
)

// The driver has one volume.
type driver struct {
	csi.UnimplementedIdentityServer
	csi.UnimplementedControllerServer
	csi.UnimplementedNodeServer
	registration.UnimplementedRegistrationServer
	isAttached bool
	stagedAt   string
	bytes      int64
}

func (*driver) GetInfo(context.Context, *registration.InfoRequest) (*registration.PluginInfo, error) {
	return &registration.PluginInfo{Type: registration.CSIPlugin, Name: driverName, SupportedVersions: []string{"1.0.0"}}, nil
}

func (*driver) NotifyRegistrationStatus(context.Context, *registration.RegistrationStatus) (*registration.RegistrationStatusResponse, error) {
	return &registration.RegistrationStatusResponse{}, nil
}

func (*driver) GetPluginInfo(context.Context, *csi.GetPluginInfoRequest) (*csi.GetPluginInfoResponse, error) {
	return &csi.GetPluginInfoResponse{Name: driverName, VendorVersion: "1"}, nil
}

func (*driver) Probe(context.Context, *csi.ProbeRequest) (*csi.ProbeResponse, error) {
	return &csi.ProbeResponse{}, nil
}

func (*driver) GetPluginCapabilities(context.Context, *csi.GetPluginCapabilitiesRequest) (*csi.GetPluginCapabilitiesResponse, error) {
	service := &csi.PluginCapability_Service{Type: csi.PluginCapability_Service_CONTROLLER_SERVICE}
	capability := &csi.PluginCapability{Type: &csi.PluginCapability_Service_{Service: service}}
	return &csi.GetPluginCapabilitiesResponse{Capabilities: []*csi.PluginCapability{capability}}, nil
}

func (*driver) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	response := &csi.ControllerGetCapabilitiesResponse{}
	for _, kind := range []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
	} {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.ControllerServiceCapability{Type: rpc})
	}
	return response, nil
}

func (d *driver) ControllerPublishVolume(_ context.Context, request *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	if request.NodeId != nodeID {
		return nil, refuse("the node is unknown")
	}
	d.isAttached = true
	return &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{"device": "sdb"}}, nil
}

func (d *driver) ControllerUnpublishVolume(context.Context, *csi.ControllerUnpublishVolumeRequest) (*csi.ControllerUnpublishVolumeResponse, error) {
	if d.stagedAt != "" {
		return nil, refuse("the volume is still mounted")
	}
	d.isAttached = false
	return &csi.ControllerUnpublishVolumeResponse{}, nil
}

func (d *driver) ControllerExpandVolume(_ context.Context, request *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	d.bytes = request.CapacityRange.RequiredBytes
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: d.bytes, NodeExpansionRequired: true}, nil
}

func (*driver) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	return &csi.NodeGetInfoResponse{NodeId: nodeID}, nil
}

func (*driver) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	response := &csi.NodeGetCapabilitiesResponse{}
	for _, kind := range []csi.NodeServiceCapability_RPC_Type{
		csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		csi.NodeServiceCapability_RPC_EXPAND_VOLUME,
	} {
		rpc := &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: kind}}
		response.Capabilities = append(response.Capabilities, &csi.NodeServiceCapability{Type: rpc})
	}
	return response, nil
}

func (d *driver) NodeStageVolume(_ context.Context, request *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if !d.isAttached || request.PublishContext["device"] != "sdb" {
		return nil, refuse("the volume is not attached")
	}
	if d.stagedAt == request.StagingTargetPath {
		return &csi.NodeStageVolumeResponse{}, nil
	}
	d.stagedAt = request.StagingTargetPath
	return &csi.NodeStageVolumeResponse{}, d.mount(0)
}

func (d *driver) NodeUnstageVolume(_ context.Context, request *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	d.stagedAt = ""
	return &csi.NodeUnstageVolumeResponse{}, unmount(request.StagingTargetPath)
}

func (d *driver) NodePublishVolume(_ context.Context, request *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	if d.stagedAt != request.StagingTargetPath {
		return nil, refuse("the volume is not staged")
	}
	if err := os.Mkdir(request.TargetPath, 0o755); os.IsExist(err) {
		return &csi.NodePublishVolumeResponse{}, nil
	}
	return &csi.NodePublishVolumeResponse{}, syscall.Mount(d.stagedAt, request.TargetPath, "", syscall.MS_BIND, "")
}

func (*driver) NodeUnpublishVolume(_ context.Context, request *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if err := unmount(request.TargetPath); err != nil {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, os.RemoveAll(request.TargetPath)
}

func (d *driver) NodeExpandVolume(_ context.Context, request *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	if request.CapacityRange.RequiredBytes != d.bytes {
		return nil, refuse("the disk has another size")
	}
	return &csi.NodeExpandVolumeResponse{CapacityBytes: d.bytes}, d.mount(syscall.MS_REMOUNT)
}

func (d *driver) mount(flags uintptr) error {
	return syscall.Mount("tmpfs", d.stagedAt, "tmpfs", flags, fmt.Sprintf("size=%d", d.bytes))
}

// A repeated call finds nothing to unmount, and must succeed.
func unmount(path string) error {
	if err := syscall.Unmount(path, 0); err != syscall.EINVAL && err != syscall.ENOENT {
		return err
	}
	return nil
}

func refuse(reason string) error {
	log.Print("refused: ", reason)
	return status.Error(codes.FailedPrecondition, reason)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	var mutex sync.Mutex
	oneAtATime := func(ctx context.Context, request any, call *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		mutex.Lock()
		defer mutex.Unlock()
		log.Print(call.FullMethod)
		return handle(ctx, request)
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(oneAtATime))
	disk := &driver{bytes: initialBytes}
	csi.RegisterIdentityServer(server, disk)
	csi.RegisterControllerServer(server, disk)
	csi.RegisterNodeServer(server, disk)
	registration.RegisterRegistrationServer(server, disk)

	listener, err := net.Listen("unix", socket)
	check(err)
	go runAttacher()
	check(server.Serve(listener))
}
