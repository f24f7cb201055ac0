# The schemas of the Gateway API's four kinds, with the fields, defaults and enums of its standard
# channel in version 1.6. The controller checks the rules between fields, and reports them in the
# status. A part that the controller refuses is left open, so that it is stored and not pruned.
types:
  - &text {type: string}
  - &name {type: string, minLength: 1, maxLength: 253}
  - &texts {type: array, items: *text}
  - &labels {type: object, additionalProperties: *text}
  - &open {type: object, x-kubernetes-preserve-unknown-fields: true}
  - &port {type: integer, format: int32, minimum: 1, maximum: 65535}
  - &ownGroup {type: string, default: gateway.networking.k8s.io}
  - &coreGroup {type: string, default: ""}
  - &host
    type: string
    maxLength: 253
    pattern: '^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'
  - &hostOrWildcard
    type: string
    maxLength: 253
    pattern: '^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'
  - &byName {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [name]}
  - &conditions
    type: array
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [type]
    items:
      type: object
      required: [type, status]
      properties:
        type: *text
        status: {type: string, enum: ["True", "False", Unknown]}
        reason: *text
        message: *text
        observedGeneration: {type: integer, format: int64}
        lastTransitionTime: {type: string, format: date-time}
  - &addresses
    type: array
    items: {type: object, properties: {type: {type: string, default: IPAddress}, value: *text}}
  - &routeKinds
    type: array
    items: {type: object, required: [kind], properties: {group: *ownGroup, kind: *name}}
  - &parent
    type: object
    required: [name]
    properties:
      group: *ownGroup
      kind: {type: string, default: Gateway}
      namespace: *name
      name: *name
      sectionName: *name
      port: *port
  - &valueTests
    <<: *byName
    maxItems: 16
    items:
      type: object
      required: [name, value]
      properties:
        type: {type: string, enum: [Exact, RegularExpression], default: Exact}
        name: *name
        value: {type: string, minLength: 1, maxLength: 4096}
  - &headers
    <<: *byName
    maxItems: 16
    items:
      type: object
      required: [name, value]
      properties: {name: *name, value: {type: string, minLength: 1, maxLength: 4096}}
  - &headerFilter {type: object, properties: {set: *headers, add: *headers, remove: *texts}}
  - &pathModifier
    type: object
    required: [type]
    properties:
      type: {type: string, enum: [ReplaceFullPath, ReplacePrefixMatch]}
      replaceFullPath: *text
      replacePrefixMatch: *text
  - &filters
    type: array
    maxItems: 16
    items:
      type: object
      required: [type]
      properties:
        type:
          type: string
          enum: [CORS, ExtensionRef, RequestHeaderModifier, RequestMirror, RequestRedirect, ResponseHeaderModifier, URLRewrite]
        cors: *open
        extensionRef: *open
        requestMirror: *open
        requestHeaderModifier: *headerFilter
        responseHeaderModifier: *headerFilter
        urlRewrite: {type: object, properties: {hostname: *host, path: *pathModifier}}
        requestRedirect:
          type: object
          properties:
            scheme: {type: string, enum: [http, https]}
            hostname: *host
            port: *port
            path: *pathModifier
            statusCode: {type: integer, enum: [301, 302, 303, 307, 308], default: 302}
  - &acceptedColumn
    {name: Accepted, type: string, jsonPath: '.status.conditions[?(@.type=="Accepted")].status'}
  - &programmedColumn
    {name: Programmed, type: string, jsonPath: '.status.conditions[?(@.type=="Programmed")].status'}
  - &ageColumn {name: Age, type: date, jsonPath: .metadata.creationTimestamp}

# They are installed in this order. Nodes wait for Gateway, so it is the last.
kinds:
  - names: {kind: ReferenceGrant, plural: referencegrants, shortNames: [refgrant]}
    scope: Namespaced
    storageVersion: v1beta1
    columns: [*ageColumn]
    spec:
      type: object
      required: [from, to]
      properties:
        from:
          type: array
          minItems: 1
          items: {type: object, required: [group, kind, namespace], properties: {group: *text, kind: *name, namespace: *name}}
        to:
          type: array
          minItems: 1
          items: {type: object, required: [group, kind], properties: {group: *text, kind: *name, name: *name}}

  - names: {kind: HTTPRoute, plural: httproutes}
    scope: Namespaced
    storageVersion: v1
    columns: [{name: Hostnames, type: string, jsonPath: .spec.hostnames}, *ageColumn]
    spec:
      type: object
      properties:
        parentRefs: {type: array, maxItems: 32, items: *parent}
        hostnames: {type: array, maxItems: 16, items: *hostOrWildcard}
        rules:
          type: array
          maxItems: 16
          default: [{matches: &allRequests [{path: &allPaths {type: PathPrefix, value: /}}]}]
          items:
            type: object
            properties:
              name: *name
              filters: *filters
              timeouts: {type: object, properties: {request: *text, backendRequest: *text}}
              matches:
                type: array
                maxItems: 64
                default: *allRequests
                items:
                  type: object
                  properties:
                    method: {type: string, enum: [CONNECT, DELETE, GET, HEAD, OPTIONS, PATCH, POST, PUT, TRACE]}
                    headers: *valueTests
                    queryParams: *valueTests
                    path:
                      type: object
                      default: *allPaths
                      properties:
                        type: {type: string, enum: [Exact, PathPrefix, RegularExpression], default: PathPrefix}
                        value: {type: string, maxLength: 1024, default: /}
              backendRefs:
                type: array
                maxItems: 16
                items:
                  type: object
                  required: [name]
                  properties:
                    group: *coreGroup
                    kind: {type: string, default: Service}
                    namespace: *name
                    name: *name
                    port: *port
                    weight: {type: integer, format: int32, minimum: 0, maximum: 1000000, default: 1}
                    filters: *filters
    status:
      type: object
      properties:
        parents:
          type: array
          items:
            type: object
            required: [parentRef, controllerName]
            properties: {parentRef: *parent, controllerName: *name, conditions: *conditions}

  - names: {kind: GatewayClass, plural: gatewayclasses, shortNames: [gc]}
    scope: Cluster
    storageVersion: v1
    columns: [{name: Controller, type: string, jsonPath: .spec.controllerName}, *acceptedColumn, *ageColumn]
    spec:
      type: object
      required: [controllerName]
      properties: {controllerName: *name, description: *text, parametersRef: *open}
    status:
      type: object
      properties: {conditions: *conditions, supportedFeatures: {type: array, items: *open}}

  - names: {kind: Gateway, plural: gateways, shortNames: [gtw]}
    scope: Namespaced
    storageVersion: v1
    columns:
      - {name: Class, type: string, jsonPath: .spec.gatewayClassName}
      - {name: Address, type: string, jsonPath: '.status.addresses[*].value'}
      - *programmedColumn
      - *ageColumn
    spec:
      type: object
      required: [gatewayClassName, listeners]
      properties:
        gatewayClassName: *name
        addresses: *addresses
        allowedListeners: *open
        infrastructure: {type: object, properties: {labels: *labels, annotations: *labels, parametersRef: *open}}
        tls: *open
        listeners:
          <<: *byName
          minItems: 1
          maxItems: 64
          items:
            type: object
            required: [name, port, protocol]
            properties:
              name: *name
              hostname: *hostOrWildcard
              port: *port
              protocol: *name
              tls:
                type: object
                properties:
                  mode: {type: string, enum: [Terminate, Passthrough], default: Terminate}
                  options: *labels
                  certificateRefs:
                    type: array
                    maxItems: 64
                    items:
                      type: object
                      required: [name]
                      properties: {group: *coreGroup, kind: {type: string, default: Secret}, namespace: *name, name: *name}
              allowedRoutes:
                type: object
                default: {namespaces: {from: Same}}
                properties:
                  kinds: *routeKinds
                  namespaces:
                    type: object
                    default: {from: Same}
                    properties:
                      from: {type: string, enum: [All, Same, Selector], default: Same}
                      selector:
                        type: object
                        x-kubernetes-map-type: atomic
                        properties:
                          matchLabels: *labels
                          matchExpressions:
                            type: array
                            items: {type: object, required: [key, operator], properties: {key: *text, operator: *text, values: *texts}}
    status:
      type: object
      properties:
        addresses: *addresses
        attachedListenerSets: {type: integer, format: int32}
        conditions: *conditions
        listeners:
          <<: *byName
          items:
            type: object
            required: [name]
            properties:
              name: *name
              attachedRoutes: {type: integer, format: int32}
              supportedKinds: *routeKinds
              conditions: *conditions
