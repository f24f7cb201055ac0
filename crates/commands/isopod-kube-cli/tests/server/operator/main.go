// An operator for the tests: it keeps a ConfigMap for each Greeting, reports that in the
// Greeting's status, and holds a finalizer until it has deleted the ConfigMap.
package main

import (
	"context"
	"log"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	metrics "sigs.k8s.io/controller-runtime/pkg/metrics/server"
)

const finalizer = "test.example/cleanup"

type reconciler struct{ client.Client }

func newGreeting() *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: map[string]any{"apiVersion": "test.example/v1", "kind": "Greeting"}}
}

func (r reconciler) Reconcile(ctx context.Context, request ctrl.Request) (done ctrl.Result, err error) {
	greeting, page := newGreeting(), &corev1.ConfigMap{}
	page.Name, page.Namespace = request.Name, request.Namespace
	if err := r.Get(ctx, request.NamespacedName, greeting); err != nil {
		return done, client.IgnoreNotFound(err)
	}
	if greeting.GetDeletionTimestamp() != nil {
		if err := client.IgnoreNotFound(r.Delete(ctx, page)); err != nil {
			return done, err
		}
		controllerutil.RemoveFinalizer(greeting, finalizer)
		return done, r.Update(ctx, greeting)
	}
	if controllerutil.AddFinalizer(greeting, finalizer) {
		return done, r.Update(ctx, greeting)
	}
	text, _, _ := unstructured.NestedString(greeting.Object, "spec", "text")
	_, err = controllerutil.CreateOrPatch(ctx, r, page, func() error {
		page.Data = map[string]string{"text": text}
		return ctrl.SetControllerReference(greeting, page, r.Scheme())
	})
	if err != nil {
		return done, err
	}
	greeting.Object["status"] = map[string]any{"published": text}
	return done, r.Status().Update(ctx, greeting)
}

func main() {
	manager, err := ctrl.NewManager(ctrl.GetConfigOrDie(), ctrl.Options{
		Metrics:                 metrics.Options{BindAddress: "0"},
		LeaderElection:          true,
		LeaderElectionID:        "greeter",
		LeaderElectionNamespace: "default",
	})
	if err == nil {
		err = ctrl.NewControllerManagedBy(manager).For(newGreeting()).Owns(&corev1.ConfigMap{}).Complete(reconciler{manager.GetClient()})
	}
	if err == nil {
		err = manager.Start(ctrl.SetupSignalHandler())
	}
	log.Fatal(err)
}
