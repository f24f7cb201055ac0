//! Roles and what they permit.

use std::io::Write;

use isopod_etcd_client::proto::authpb::{Permission, permission::Type};
use isopod_etcd_client::proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest, AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};

use super::{NO_END, permission};
use crate::context::Context;
use crate::failure::Failure;
use crate::output::line;
use crate::quote::quote;

pub(crate) async fn add(context: &Context) -> Result<(), Failure> {
    let [name] = context.exactly("role add command requires role name as its argument")?;
    let request = AuthRoleAddRequest { name: name.to_owned() };
    let client = context.client().await?;
    let added = context.call(|| client.role_add(request.clone())).await?;
    let line = format!("Role {name} created");
    context.output.confirm("AuthRoleAddResponse", &added, &added.header, &line)
}

pub(crate) async fn delete(context: &Context) -> Result<(), Failure> {
    let [role] = context.exactly("role delete command requires role name as its argument")?;
    let request = AuthRoleDeleteRequest { role: role.to_owned() };
    let client = context.client().await?;
    let deleted = context.call(|| client.role_delete(request.clone())).await?;
    let line = format!("Role {role} deleted");
    context.output.confirm("AuthRoleDeleteResponse", &deleted, &deleted.header, &line)
}

pub(crate) async fn get(context: &Context) -> Result<(), Failure> {
    let [role] = context.exactly("role get command requires role name as its argument")?;
    let request = AuthRoleGetRequest { role: role.to_owned() };
    let client = context.client().await?;
    let found = context.call(|| client.role_get(request.clone())).await?;
    show(context, role, &found)
}

pub(super) fn show(
    context: &Context,
    role: &str,
    found: &AuthRoleGetResponse,
) -> Result<(), Failure> {
    let permitted = |kind: Type| {
        let kinds = [kind, Type::Readwrite];
        let permissions = found.perm.iter().filter(move |it| kinds.contains(&it.perm_type()));
        permissions.map(|it| format!("\t{}\n", permission::describe(it))).collect::<String>()
    };
    context.output.message(
        "AuthRoleGetResponse",
        found,
        &found.header,
        |text| {
            let read = permitted(Type::Read);
            let written = permitted(Type::Write);
            write!(text, "Role {role}\nKV Read:\n{read}KV Write:\n{written}")
                .expect("writing to memory cannot fail");
        },
        |text| {
            for permission in &found.perm {
                line!(text, "\"PermType\" :  {}", permission.perm_type().as_str_name());
                line!(text, "\"Key\" : {}", quote(&permission.key));
                line!(text, "\"RangeEnd\" : {}", quote(&permission.range_end));
            }
        },
    )
}

pub(crate) async fn list(context: &Context) -> Result<(), Failure> {
    let [] = context.exactly("role list command requires no arguments")?;
    let client = context.client().await?;
    let found = context.call(|| client.role_list(AuthRoleListRequest {})).await?;
    context.output.message(
        "AuthRoleListResponse",
        &found,
        &found.header,
        |text| found.roles.iter().for_each(|role| line!(text, "{role}")),
        |text| {
            let roles = found.roles.iter().map(|role| format!(" {}", quote(role.as_bytes())));
            line!(text, "\"Roles\" :{}", roles.collect::<String>());
        },
    )
}

pub(crate) async fn grant_permission(context: &Context) -> Result<(), Failure> {
    let [role, kind, words @ ..] = context.arguments.as_slice() else {
        return Err(too_few_to_grant());
    };
    if words.is_empty() {
        return Err(too_few_to_grant());
    }
    let perm_type = match kind.to_uppercase().as_str() {
        "READ" => Type::Read,
        "WRITE" => Type::Write,
        "READWRITE" => Type::Readwrite,
        _ => return Err(Failure::arguments(format!("invalid permission type: {kind}"))),
    };
    let (key, range_end) = permission::range(context, words)?;
    let request = AuthRoleGrantPermissionRequest {
        name: role.clone(),
        perm: Some(Permission { perm_type: perm_type.into(), key, range_end }),
    };
    let client = context.client().await?;
    let granted = context.call(|| client.role_grant_permission(request.clone())).await?;
    let line = format!("Role {role} updated");
    context.output.confirm("AuthRoleGrantPermissionResponse", &granted, &granted.header, &line)
}

fn too_few_to_grant() -> Failure {
    Failure::arguments(
        "role grant command requires role name, permission type, and key [endkey] as its argument",
    )
}

pub(crate) async fn revoke_permission(context: &Context) -> Result<(), Failure> {
    let [role, words @ ..] = context.arguments.as_slice() else { return Err(too_few_to_revoke()) };
    let Some(first) = words.first() else { return Err(too_few_to_revoke()) };
    let (key, range_end) = permission::range(context, words)?;
    let range = match &range_end {
        end if end.is_empty() => format!("key {first}"),
        end if *end == NO_END => format!("range [{first}, <open ended>"),
        end => format!("range [{first}, {})", String::from_utf8_lossy(end)),
    };
    let request = AuthRoleRevokePermissionRequest { role: role.clone(), key, range_end };
    let client = context.client().await?;
    let revoked = context.call(|| client.role_revoke_permission(request.clone())).await?;
    let line = format!("Permission of {range} is revoked from role {role}");
    context.output.confirm("AuthRoleRevokePermissionResponse", &revoked, &revoked.header, &line)
}

fn too_few_to_revoke() -> Failure {
    Failure::arguments(
        "role revoke-permission command requires role name and key [endkey] as its argument",
    )
}
