# CA stands for the webhook's certificate.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: disks.test.example}
spec:
  group: test.example
  scope: Namespaced
  names: {kind: Disk, plural: disks}
  conversion:
    strategy: Webhook
    webhook: {conversionReviewVersions: [v1], clientConfig: {url: "https://127.0.0.1:9443/convert", caBundle: CA}}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: {type: object, properties: {size: {type: string}, tier: {type: string}}}
            status: {type: object, properties: {summary: {type: string}}}
    - name: v2
      served: true
      storage: false
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: {type: object, properties: {gigabytes: {type: integer}, class: {type: string}}}
            status: {type: object, properties: {summary: {type: string}}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingWebhookConfiguration
metadata: {name: disks}
webhooks:
  - name: disks.test.example
    admissionReviewVersions: [v1]
    sideEffects: None
    timeoutSeconds: 30
    clientConfig: {url: "https://127.0.0.1:9443/mutate-test-example-v2-disk", caBundle: CA}
    rules: [{apiGroups: [test.example], apiVersions: [v2], resources: [disks], operations: [CREATE, UPDATE]}]
