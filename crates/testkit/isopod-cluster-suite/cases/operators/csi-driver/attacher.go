// A stand-in for external-attacher. It turns VolumeAttachments
// into calls, and holds each with a finalizer until the volume is detached.
package main

import (
	"context"
	"errors"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	storagev1 "k8s.io/api/storage/v1"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

const finalizer = "external-attacher/tmpfs-test-example"

type attacher struct {
	client.Client
	driver csi.ControllerClient
}

func (a attacher) Reconcile(ctx context.Context, request ctrl.Request) (done ctrl.Result, err error) {
	attachment := &storagev1.VolumeAttachment{}
	if err := a.Get(ctx, request.NamespacedName, attachment); err != nil || attachment.Spec.Attacher != driverName {
		return done, client.IgnoreNotFound(err)
	}
	if attachment.DeletionTimestamp != nil {
		if _, err := a.driver.ControllerUnpublishVolume(ctx, &csi.ControllerUnpublishVolumeRequest{}); err != nil {
			return done, err
		}
		controllerutil.RemoveFinalizer(attachment, finalizer)
		return done, a.Update(ctx, attachment)
	}
	if controllerutil.AddFinalizer(attachment, finalizer) {
		return done, a.Update(ctx, attachment)
	}
	if attachment.Status.Attached {
		return done, nil
	}

	node := &storagev1.CSINode{}
	if err := a.Get(ctx, client.ObjectKey{Name: attachment.Spec.NodeName}, node); err != nil {
		return done, err
	}
	for _, driver := range node.Spec.Drivers {
		if driver.Name != driverName {
			continue
		}
		response, err := a.driver.ControllerPublishVolume(ctx, &csi.ControllerPublishVolumeRequest{NodeId: driver.NodeID})
		if err != nil {
			return done, err
		}
		attachment.Status = storagev1.VolumeAttachmentStatus{Attached: true, AttachmentMetadata: response.PublishContext}
		return done, a.Status().Update(ctx, attachment)
	}
	return done, errors.New("the node has not registered the driver")
}

func runAttacher() {
	connection, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(err)
	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{Metrics: metrics.Options{BindAddress: "0"}})
	check(err)
	reconciler := attacher{manager.GetClient(), csi.NewControllerClient(connection)}
	check(ctrl.NewControllerManagedBy(manager).For(&storagev1.VolumeAttachment{}).Complete(reconciler))
	check(manager.Start(context.Background()))
}
