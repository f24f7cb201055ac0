//! OpenTofu's schemas of backend blocks, and its hash of a block.
//!
//! `init` records the hash, by which both tools tell later whether the block has changed. It covers
//! every argument of the schema, set or not, so these tables list unsupported arguments too.

use std::collections::BTreeMap;

use isopod_infra_values::{Attributes, Type, Value, convert};

#[derive(Clone, Copy)]
enum Kind {
    String,
    Bool,
    Number,
    List,
    Set,
    Map,
    Object(Schema),
    /// A nested block, which decodes as a list of objects.
    Block(Schema),
}

/// Argument names, separated by spaces, for each kind.
type Schema = &'static [(Kind, &'static str)];

const LOCAL: Schema = &[(Kind::String, "path workspace_dir")];

const HTTP: Schema = &[
    (
        Kind::String,
        "address update_method lock_address unlock_address lock_method unlock_method username \
         password client_ca_certificate_pem client_certificate_pem client_private_key_pem",
    ),
    (Kind::Bool, "skip_cert_verification"),
    (Kind::Number, "retry_max retry_wait_min retry_wait_max"),
    (Kind::Map, "headers"),
];

const S3: Schema = &[
    (
        Kind::String,
        "bucket key region dynamodb_endpoint endpoint iam_endpoint sts_endpoint sts_region acl \
         access_key secret_key kms_key_id dynamodb_table profile shared_credentials_file token \
         sse_customer_key role_arn session_name external_id assume_role_policy \
         workspace_key_prefix retry_mode custom_ca_bundle ec2_metadata_service_endpoint \
         ec2_metadata_service_endpoint_mode http_proxy https_proxy no_proxy",
    ),
    (
        Kind::Bool,
        "encrypt skip_credentials_validation skip_metadata_api_check skip_region_validation \
         skip_requesting_account_id force_path_style use_path_style insecure \
         use_dualstack_endpoint use_fips_endpoint skip_s3_checksum use_lockfile",
    ),
    (Kind::Number, "assume_role_duration_seconds max_retries"),
    (
        Kind::Set,
        "shared_credentials_files shared_config_files assume_role_policy_arns \
         assume_role_transitive_tag_keys forbidden_account_ids allowed_account_ids",
    ),
    (Kind::Map, "state_tags lock_tags assume_role_tags"),
    (Kind::Object(&[(Kind::String, "s3 iam sts dynamodb")]), "endpoints"),
    (Kind::Object(ASSUME_ROLE), "assume_role"),
    (Kind::Object(WEB_IDENTITY), "assume_role_with_web_identity"),
];
const ASSUME_ROLE: Schema = &[
    (Kind::String, "role_arn duration external_id policy session_name"),
    (Kind::Set, "policy_arns transitive_tag_keys"),
    (Kind::Map, "tags"),
];
const WEB_IDENTITY: Schema = &[
    (
        Kind::String,
        "role_arn web_identity_token web_identity_token_file session_name policy duration",
    ),
    (Kind::Set, "policy_arns"),
];

const GCS: Schema = &[
    (
        Kind::String,
        "bucket prefix credentials access_token impersonate_service_account encryption_key \
         kms_encryption_key storage_custom_endpoint universe_domain",
    ),
    (Kind::List, "impersonate_service_account_delegates"),
];

const AZURERM: Schema = &[
    (
        Kind::String,
        "storage_account_name container_name key metadata_host environment access_key sas_token \
         resource_group_name client_id client_id_file_path endpoint subscription_id tenant_id \
         client_certificate client_certificate_password client_certificate_path client_secret \
         client_secret_file_path msi_endpoint oidc_token oidc_token_file_path oidc_request_url \
         oidc_request_token",
    ),
    (Kind::Bool, "snapshot use_msi use_oidc use_aks_workload_identity use_azuread_auth use_cli"),
    (Kind::Number, "timeout_seconds"),
];

const CONSUL: Schema = &[
    (
        Kind::String,
        "path access_token address scheme datacenter http_auth ca_file cert_file key_file",
    ),
    (Kind::Bool, "gzip lock"),
];

const PG: Schema = &[
    (Kind::String, "conn_str schema_name table_name index_name"),
    (Kind::Bool, "skip_schema_creation skip_table_creation skip_index_creation"),
];

const KUBERNETES: Schema = &[
    (
        Kind::String,
        "secret_suffix namespace host username password client_certificate client_key \
         cluster_ca_certificate config_path config_context config_context_auth_info \
         config_context_cluster token",
    ),
    (Kind::Bool, "in_cluster_config load_config_file insecure"),
    (Kind::List, "config_paths"),
    (Kind::Map, "labels"),
    (Kind::Block(EXEC), "exec"),
];
const EXEC: Schema =
    &[(Kind::String, "api_version command"), (Kind::Map, "env"), (Kind::List, "args")];

/// OpenTofu has no such backend; the types serve `-backend-config`.
const ETCD: Schema = &[(Kind::List, "endpoints"), (Kind::Bool, "lock")];

fn schema_of(backend: &str) -> Schema {
    match backend {
        "local" => LOCAL,
        "http" => HTTP,
        "s3" => S3,
        "gcs" => GCS,
        "azurerm" => AZURERM,
        "consul" => CONSUL,
        "pg" => PG,
        "kubernetes" => KUBERNETES,
        "etcdv3" => ETCD,
        _ => &[],
    }
}

fn arguments(schema: Schema) -> impl Iterator<Item = (&'static str, Kind)> {
    schema.iter().flat_map(|(kind, names)| names.split(' ').map(|name| (name, *kind)))
}

/// Tells whether `-backend-config=NAME=VALUE` takes an expression for this argument, and not text.
pub fn takes_expression(backend: &str, name: &str) -> bool {
    arguments(schema_of(backend)).any(|(known, kind)| {
        known == name && !matches!(kind, Kind::String | Kind::Bool | Kind::Number)
    })
}

/// Converts arguments to their types, and adds the missing ones as null.
///
/// Unknown arguments and values of the wrong type stay as they are, for `open` to refuse.
pub fn complete(backend: &str, config: &Attributes) -> Attributes {
    complete_object(schema_of(backend), config)
}

fn complete_object(schema: Schema, config: &Attributes) -> Attributes {
    let mut completed: BTreeMap<_, _> = config.clone();
    for (name, kind) in arguments(schema) {
        let value = config.get(name).unwrap_or(&Value::NULL);
        completed.insert(name.into(), typed(kind, value));
    }
    completed
}

fn typed(kind: Kind, value: &Value) -> Value {
    let ty = match kind {
        Kind::Block(_) if value.is_null() => return Value::tuple([]),
        _ if value.is_null() => return Value::NULL,
        Kind::Block(schema) => {
            let blocks = value.items().unwrap_or(std::slice::from_ref(value));
            return Value::tuple(blocks.iter().map(|block| typed(Kind::Object(schema), block)));
        }
        Kind::Object(schema) => {
            let object = value.attributes().map(|config| complete_object(schema, config));
            return object.map_or_else(|| value.clone(), Value::object);
        }
        Kind::String => Type::String,
        Kind::Bool => Type::Bool,
        Kind::Number => Type::Number,
        Kind::List => Type::list(Type::String),
        Kind::Set => Type::set(Type::String),
        Kind::Map => Type::map(Type::String),
    };
    convert(value, &ty).unwrap_or_else(|_| value.clone())
}

/// Returns OpenTofu's hash of a backend block: go-cty's CRC-32 of the tuple of type and arguments.
pub fn hash(backend: &str, config: &Attributes) -> u32 {
    let arguments = hash_text(&Value::object(complete(backend, config)));
    crc32fast::hash(format!("<{};{arguments};>", isopod_base::go_quote(backend)).as_bytes())
}

fn hash_text(value: &Value) -> String {
    let children = || value.children().map(|child| hash_text(child) + ";").collect::<String>();
    match value.bare() {
        Value::Null(_) => "~".into(),
        Value::Bool(true) => "T".into(),
        Value::Bool(false) => "F".into(),
        Value::Number(_) => isopod_infra_values::json::encode(value),
        Value::String(text) => isopod_base::go_quote(text),
        Value::Object(_) => format!("<{}>", children()),
        // The only tuples in a completed block stand for lists of nested blocks.
        Value::List(..) | Value::Set(..) | Value::Tuple(_) => format!("[{}]", children()),
        Value::Map(_, entries) => {
            let entries = entries
                .iter()
                .map(|(key, item)| isopod_base::go_quote(key) + ":" + &hash_text(item) + ";");
            format!("{{{}}}", entries.collect::<String>())
        }
        _ => "?".into(),
    }
}
