// An operator whose kind has two versions. v1 has `size: "3G"`, and the hub v2 has `gigabytes: 3`.
// It serves the conversion webhook, defaults v2's `class`, and reports on each Disk in its status.
package main

import (
	"context"
	"fmt"
	"log"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/conversion"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

type status struct {
	Summary string `json:"summary,omitempty"`
}

type diskV1 struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`
	Spec              struct {
		Size string `json:"size,omitempty"`
		Tier string `json:"tier,omitempty"`
	} `json:"spec"`
	Status status `json:"status,omitzero"`
}

type diskV2 struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`
	Spec              struct {
		Gigabytes int    `json:"gigabytes,omitempty"`
		Class     string `json:"class,omitempty"`
	} `json:"spec"`
	Status status `json:"status,omitzero"`
}

type diskList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []diskV2 `json:"items"`
}

func (d *diskV1) DeepCopyObject() runtime.Object {
	out := *d
	out.ObjectMeta = *d.ObjectMeta.DeepCopy()
	return &out
}

func (d *diskV2) DeepCopyObject() runtime.Object {
	out := *d
	out.ObjectMeta = *d.ObjectMeta.DeepCopy()
	return &out
}

func (l *diskList) DeepCopyObject() runtime.Object {
	out := diskList{TypeMeta: l.TypeMeta, ListMeta: *l.ListMeta.DeepCopy()}
	for _, disk := range l.Items {
		out.Items = append(out.Items, *disk.DeepCopyObject().(*diskV2))
	}
	return &out
}

func (*diskV2) Hub() {}

func (d *diskV1) ConvertTo(target conversion.Hub) error {
	hub := target.(*diskV2)
	hub.ObjectMeta, hub.Status, hub.Spec.Class = d.ObjectMeta, d.Status, d.Spec.Tier
	if d.Spec.Size == "" {
		return nil
	}
	_, err := fmt.Sscanf(d.Spec.Size, "%dG", &hub.Spec.Gigabytes)
	return err
}

func (d *diskV1) ConvertFrom(source conversion.Hub) error {
	hub := source.(*diskV2)
	d.ObjectMeta, d.Status, d.Spec.Tier = hub.ObjectMeta, hub.Status, hub.Spec.Class
	if hub.Spec.Gigabytes != 0 {
		d.Spec.Size = fmt.Sprintf("%dG", hub.Spec.Gigabytes)
	}
	return nil
}

type operator struct{ client.Client }

func (operator) Default(_ context.Context, disk *diskV2) error {
	if disk.Spec.Class == "" {
		disk.Spec.Class = "standard"
	}
	return nil
}

func (o operator) Reconcile(ctx context.Context, request ctrl.Request) (done ctrl.Result, err error) {
	disk := &diskV2{}
	if err := o.Get(ctx, request.NamespacedName, disk); err != nil {
		return done, client.IgnoreNotFound(err)
	}
	summary := fmt.Sprintf("%d-%s", disk.Spec.Gigabytes, disk.Spec.Class)
	if disk.Status.Summary == summary {
		return done, nil
	}
	disk.Status.Summary = summary
	return done, o.Status().Update(ctx, disk)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	v1 := schema.GroupVersion{Group: "test.example", Version: "v1"}
	v2 := schema.GroupVersion{Group: "test.example", Version: "v2"}
	scheme := runtime.NewScheme()
	scheme.AddKnownTypeWithName(v1.WithKind("Disk"), &diskV1{})
	scheme.AddKnownTypeWithName(v2.WithKind("Disk"), &diskV2{})
	scheme.AddKnownTypeWithName(v2.WithKind("DiskList"), &diskList{})
	metav1.AddToGroupVersion(scheme, v2)

	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{
		Scheme:        scheme,
		Metrics:       metrics.Options{BindAddress: "0"},
		WebhookServer: webhook.NewServer(webhook.Options{Host: "127.0.0.1", Port: 9443, CertDir: "."}),
	})
	check(err)
	disks := operator{manager.GetClient()}
	check(ctrl.NewWebhookManagedBy(manager, &diskV2{}).WithDefaulter(disks).Complete())
	check(ctrl.NewControllerManagedBy(manager).For(&diskV2{}).Complete(disks))
	check(manager.Start(ctrl.SetupSignalHandler()))
}
