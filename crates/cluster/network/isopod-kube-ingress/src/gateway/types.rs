//! The kinds of the Gateway API's standard channel. A part that is never honoured stays JSON.
//!
//! An absent field has the default that its definition gives it, so the planner does not depend on
//! whose definitions are installed.

use isopod_kube_types::meta::{LabelSelector, ObjectMeta};
use isopod_kube_types::{Conditions, Map, message, string_enum};
use serde_json::Value;

/// The API group.
pub(super) const GROUP: &str = "gateway.networking.k8s.io";

message! {
    /// A kind of Gateways, with its controller.
    pub struct GatewayClass is "gateway.networking.k8s.io/v1" "GatewayClass" {
        metadata: ObjectMeta = always("metadata"),
        spec: GatewayClassSpec = always("spec"),
        status: GatewayClassStatus = omit_empty("status"),
    }
}

message! {
    /// `spec` of a GatewayClass.
    pub struct GatewayClassSpec {
        controller_name: String = always("controllerName"),
        description: String = omit_empty("description"),
        parameters_ref: Option<Value> = omit_empty("parametersRef"),
        ..other
    }
}

message! {
    /// `status` of a GatewayClass.
    pub struct GatewayClassStatus {
        conditions: Conditions = omit_empty("conditions"),
        ..other
    }
}

message! {
    /// A set of listeners.
    pub struct Gateway is "gateway.networking.k8s.io/v1" "Gateway" {
        metadata: ObjectMeta = always("metadata"),
        spec: GatewaySpec = always("spec"),
        status: GatewayStatus = omit_empty("status"),
    }
}

message! {
    /// `spec` of a Gateway.
    pub struct GatewaySpec {
        gateway_class_name: String = always("gatewayClassName"),
        listeners: Vec<Listener> = always("listeners"),
        addresses: Vec<GatewayAddress> = omit_empty("addresses"),
        infrastructure: Infrastructure = omit_empty("infrastructure"),
        allowed_listeners: Option<Value> = omit_empty("allowedListeners"),
        tls: GatewayTls = omit_empty("tls"),
        ..other
    }
}

message! {
    /// An address that a Gateway asks for, or has.
    pub struct GatewayAddress {
        r#type: String = omit_empty("type"),
        value: String = omit_empty("value"),
    }
}

message! {
    /// The settings of the objects that a controller would create for a Gateway.
    pub struct Infrastructure {
        labels: Map = omit_empty("labels"),
        annotations: Map = omit_empty("annotations"),
        parameters_ref: Option<Value> = omit_empty("parametersRef"),
        ..other
    }
}

message! {
    /// A Gateway's client certificates.
    pub struct GatewayTls {
        frontend: Option<Value> = omit_empty("frontend"),
        backend: Option<Value> = omit_empty("backend"),
        ..other
    }
}

message! {
    /// A port and a host name of a Gateway.
    pub struct Listener {
        name: String = always("name"),
        hostname: String = omit_empty("hostname"),
        port: i64 = always("port"),
        protocol: String = always("protocol"),
        tls: Option<ListenerTls> = omit_empty("tls"),
        allowed_routes: AllowedRoutes = omit_empty("allowedRoutes"),
        ..other
    }
}

message! {
    /// A listener's certificates.
    pub struct ListenerTls {
        mode: Option<String> = omit_empty("mode"),
        certificate_refs: Vec<Reference> = omit_empty("certificateRefs"),
        options: Map = omit_empty("options"),
        ..other
    }
}

message! {
    /// The routes that may attach to a listener.
    pub struct AllowedRoutes {
        namespaces: RouteNamespaces = omit_empty("namespaces"),
        kinds: Vec<RouteKind> = omit_empty("kinds"),
        ..other
    }
}

string_enum! {
    /// The values of `RouteNamespaces.from`.
    pub enum FromNamespaces {
        All = "All",
        Same = "Same",
        Selector = "Selector",
    }
}

message! {
    /// The namespaces of those routes.
    pub struct RouteNamespaces {
        from: Option<FromNamespaces> = omit_empty("from"),
        selector: Option<LabelSelector> = omit_empty("selector"),
        ..other
    }
}

message! {
    /// A kind of routes.
    pub struct RouteKind {
        group: Option<String> = omit_empty("group"),
        kind: String = always("kind"),
    }
}

message! {
    /// A reference to a Secret, or either side of a ReferenceGrant.
    pub struct Reference {
        group: Option<String> = omit_empty("group"),
        kind: Option<String> = omit_empty("kind"),
        namespace: Option<String> = omit_empty("namespace"),
        name: Option<String> = omit_empty("name"),
        ..other
    }
}

message! {
    /// `status` of a Gateway.
    pub struct GatewayStatus {
        addresses: Vec<GatewayAddress> = omit_empty("addresses"),
        conditions: Conditions = omit_empty("conditions"),
        listeners: Vec<ListenerStatus> = omit_empty("listeners"),
        ..other
    }
}

message! {
    /// The state of one listener.
    pub struct ListenerStatus {
        name: String = always("name"),
        supported_kinds: Vec<RouteKind> = omit_empty("supportedKinds"),
        attached_routes: i64 = always("attachedRoutes"),
        conditions: Conditions = always("conditions"),
    }
}

message! {
    /// Rules for HTTP requests.
    pub struct HttpRoute is "gateway.networking.k8s.io/v1" "HTTPRoute" {
        metadata: ObjectMeta = always("metadata"),
        spec: HttpRouteSpec = always("spec"),
        status: HttpRouteStatus = always("status"),
    }
}

message! {
    /// `spec` of an HTTPRoute.
    pub struct HttpRouteSpec {
        parent_refs: Vec<ParentReference> = omit_empty("parentRefs"),
        hostnames: Vec<String> = omit_empty("hostnames"),
        rules: Vec<Rule> = omit_empty("rules"),
        ..other
    }
}

message! {
    /// The Gateway, or the listeners of one, to which a route asks to attach.
    pub struct ParentReference {
        group: Option<String> = omit_empty("group"),
        kind: Option<String> = omit_empty("kind"),
        namespace: Option<String> = omit_empty("namespace"),
        name: String = always("name"),
        section_name: Option<String> = omit_empty("sectionName"),
        port: Option<i64> = omit_empty("port"),
        ..other
    }
}

message! {
    /// Requests, and their treatment.
    pub struct Rule {
        name: String = omit_empty("name"),
        matches: Vec<RuleMatch> = omit_empty("matches"),
        filters: Vec<Filter> = omit_empty("filters"),
        backend_refs: Vec<BackendReference> = omit_empty("backendRefs"),
        timeouts: Timeouts = omit_empty("timeouts"),
        ..other
    }
}

message! {
    /// Tests that a request must all pass.
    pub struct RuleMatch {
        path: PathTest = omit_empty("path"),
        method: Option<String> = omit_empty("method"),
        headers: Vec<ValueTest> = omit_empty("headers"),
        query_params: Vec<ValueTest> = omit_empty("queryParams"),
        ..other
    }
}

string_enum! {
    /// The ways to compare a path or a value.
    pub enum Comparison {
        Exact = "Exact",
        PathPrefix = "PathPrefix",
        RegularExpression = "RegularExpression",
    }
}

message! {
    /// A test of the path.
    pub struct PathTest {
        r#type: Option<Comparison> = omit_empty("type"),
        value: Option<String> = omit_empty("value"),
        ..other
    }
}

message! {
    /// A test of a header or of a parameter of the query.
    pub struct ValueTest {
        r#type: Option<Comparison> = omit_empty("type"),
        name: String = always("name"),
        value: String = always("value"),
        ..other
    }
}

message! {
    /// A rule's time limits.
    pub struct Timeouts {
        request: Option<String> = omit_empty("request"),
        backend_request: Option<String> = omit_empty("backendRequest"),
        ..other
    }
}

message! {
    /// A rule's backend.
    pub struct BackendReference {
        group: Option<String> = omit_empty("group"),
        kind: Option<String> = omit_empty("kind"),
        namespace: Option<String> = omit_empty("namespace"),
        name: String = always("name"),
        port: Option<i64> = omit_empty("port"),
        weight: Option<i64> = omit_empty("weight"),
        filters: Vec<Filter> = omit_empty("filters"),
        ..other
    }
}

string_enum! {
    /// The filters that are supported.
    pub enum FilterType {
        RequestHeaderModifier = "RequestHeaderModifier",
        RequestRedirect = "RequestRedirect",
        ResponseHeaderModifier = "ResponseHeaderModifier",
        UrlRewrite = "URLRewrite",
    }
}

message! {
    /// A step of a rule or of one of its backends.
    pub struct Filter {
        r#type: Option<FilterType> = omit_empty("type"),
        request_header_modifier: Option<HeaderFilter> = omit_empty("requestHeaderModifier"),
        response_header_modifier: Option<HeaderFilter> = omit_empty("responseHeaderModifier"),
        request_redirect: Option<RedirectFilter> = omit_empty("requestRedirect"),
        url_rewrite: Option<RewriteFilter> = omit_empty("urlRewrite"),
        ..other
    }
}

message! {
    /// Changes to headers.
    pub struct HeaderFilter {
        set: Vec<Header> = omit_empty("set"),
        add: Vec<Header> = omit_empty("add"),
        remove: Vec<String> = omit_empty("remove"),
        ..other
    }
}

message! {
    /// A header with its value.
    pub struct Header {
        name: String = always("name"),
        value: String = always("value"),
        ..other
    }
}

message! {
    /// A redirect.
    pub struct RedirectFilter {
        scheme: Option<String> = omit_empty("scheme"),
        hostname: Option<String> = omit_empty("hostname"),
        path: Option<PathModifier> = omit_empty("path"),
        port: Option<i64> = omit_empty("port"),
        status_code: Option<i64> = omit_empty("statusCode"),
        ..other
    }
}

message! {
    /// A change to the URL that the backend gets.
    pub struct RewriteFilter {
        hostname: Option<String> = omit_empty("hostname"),
        path: Option<PathModifier> = omit_empty("path"),
        ..other
    }
}

message! {
    /// A new path.
    pub struct PathModifier {
        r#type: String = always("type"),
        replace_full_path: Option<String> = omit_empty("replaceFullPath"),
        replace_prefix_match: Option<String> = omit_empty("replacePrefixMatch"),
        ..other
    }
}

message! {
    /// `status` of an HTTPRoute.
    pub struct HttpRouteStatus {
        parents: Vec<ParentStatus> = always("parents"),
    }
}

message! {
    /// A controller's verdict on a route, for one of its parents.
    pub struct ParentStatus {
        parent_ref: ParentReference = always("parentRef"),
        controller_name: String = always("controllerName"),
        conditions: Conditions = always("conditions"),
        ..other
    }
}

message! {
    /// A namespace's consent to references from another. Every release of the API serves this version.
    pub struct ReferenceGrant is "gateway.networking.k8s.io/v1beta1" "ReferenceGrant" {
        metadata: ObjectMeta = always("metadata"),
        spec: ReferenceGrantSpec = always("spec"),
    }
}

message! {
    /// `spec` of a ReferenceGrant.
    pub struct ReferenceGrantSpec {
        from: Vec<Reference> = always("from"),
        to: Vec<Reference> = always("to"),
        ..other
    }
}
