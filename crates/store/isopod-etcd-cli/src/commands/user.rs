//! Users.

use std::io::Write;

use isopod_etcd_client::proto::authpb::UserAddOptions;
use isopod_etcd_client::proto::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::role;
use crate::ask;
use crate::context::Context;
use crate::failure::Failure;
use crate::output::{line, write};

pub(crate) async fn add(context: &Context) -> Result<(), Failure> {
    let [argument] = context.exactly("user add command requires user name as its argument")?;
    let no_password = context.flags.is_on("no-password");
    let (name, password) = match (context.flags.text("new-user-password"), argument.split_once(':'))
    {
        _ if no_password => (argument, String::new()),
        ("", Some(("", _))) => return Err(Failure::arguments("empty user name is not allowed")),
        ("", Some((name, password))) => (name, password.to_owned()),
        ("", None) => (argument, password(context, argument)?),
        (password, _) => (argument, password.to_owned()),
    };
    let request = AuthUserAddRequest {
        name: name.to_owned(),
        password,
        options: Some(UserAddOptions { no_password }),
        ..AuthUserAddRequest::default()
    };
    let client = context.client().await?;
    let added = context.call(|| client.user_add(request.clone())).await?;
    let line = format!("User {name} created");
    context.output.confirm("AuthUserAddResponse", &added, &added.header, &line)
}

/// A new password: typed twice, or the first word of standard input.
fn password(context: &Context, user: &str) -> Result<String, Failure> {
    if context.flags.is_on("interactive") {
        return ask::new_password(user);
    }
    let line = ask::line().unwrap_or_default();
    Ok(line.split_whitespace().next().unwrap_or_default().to_owned())
}

pub(crate) async fn delete(context: &Context) -> Result<(), Failure> {
    let [name] = context.exactly("user delete command requires user name as its argument")?;
    let request = AuthUserDeleteRequest { name: name.to_owned() };
    let client = context.client().await?;
    let deleted = context.call(|| client.user_delete(request.clone())).await?;
    let line = format!("User {name} deleted");
    context.output.confirm("AuthUserDeleteResponse", &deleted, &deleted.header, &line)
}

pub(crate) async fn get(context: &Context) -> Result<(), Failure> {
    let [name] = context.exactly("user get command requires user name as its argument")?;
    let request = AuthUserGetRequest { name: name.to_owned() };
    let client = context.client().await?;
    let user = context.call(|| client.user_get(request.clone())).await?;
    if context.flags.is_on("detail") {
        write(format!("User: {name}\n").as_bytes())?;
        for name in &user.roles {
            let request = AuthRoleGetRequest { role: name.clone() };
            let found = context.call(|| client.role_get(request.clone())).await?;
            write(b"\n")?;
            role::show(context, name, &found)?;
        }
        return Ok(());
    }
    let roles = user.roles.iter().map(|role| format!(" {role}")).collect::<String>();
    context.output.message(
        "AuthUserGetResponse",
        &user,
        &user.header,
        |text| line!(text, "User: {name}\nRoles:{roles}"),
        |text| line!(text, "\"Roles\" :{roles}"),
    )
}

pub(crate) async fn list(context: &Context) -> Result<(), Failure> {
    let [] = context.exactly("user list command requires no arguments")?;
    let client = context.client().await?;
    let found = context.call(|| client.user_list(AuthUserListRequest {})).await?;
    context.output.message(
        "AuthUserListResponse",
        &found,
        &found.header,
        |text| found.users.iter().for_each(|user| line!(text, "{user}")),
        |text| found.users.iter().for_each(|user| line!(text, "\"User\" : {user}")),
    )
}

pub(crate) async fn change_password(context: &Context) -> Result<(), Failure> {
    let [name] = context.exactly("user passwd command requires user name as its argument")?;
    let request = AuthUserChangePasswordRequest {
        name: name.to_owned(),
        password: password(context, name)?,
        ..AuthUserChangePasswordRequest::default()
    };
    let client = context.client().await?;
    let changed = context.call(|| client.user_change_password(request.clone())).await?;
    let line = "Password updated";
    context.output.confirm("AuthUserChangePasswordResponse", &changed, &changed.header, line)
}

pub(crate) async fn grant_role(context: &Context) -> Result<(), Failure> {
    let complaint = "user grant command requires user name and role name as its argument";
    let [user, role] = context.exactly(complaint)?;
    let request = AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
    let client = context.client().await?;
    let granted = context.call(|| client.user_grant_role(request.clone())).await?;
    let line = format!("Role {role} is granted to user {user}");
    context.output.confirm("AuthUserGrantRoleResponse", &granted, &granted.header, &line)
}

pub(crate) async fn revoke_role(context: &Context) -> Result<(), Failure> {
    let complaint = "user revoke-role requires user name and role name as its argument";
    let [user, role] = context.exactly(complaint)?;
    let request = AuthUserRevokeRoleRequest { name: user.to_owned(), role: role.to_owned() };
    let client = context.client().await?;
    let revoked = context.call(|| client.user_revoke_role(request.clone())).await?;
    let line = format!("Role {role} is revoked from user {user}");
    context.output.confirm("AuthUserRevokeRoleResponse", &revoked, &revoked.header, &line)
}
