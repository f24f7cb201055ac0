//! Users and roles, and the requests that their permissions allow.

use isopod_mvcc::AuthCommand::{self, *};
use isopod_mvcc::PermissionKind::{self, Read, ReadWrite, Write};
use isopod_mvcc::{
    Actor, Auth, Command, Compare, CompareResult, CompareTarget, DeleteRequest, Error, KeyRange,
    LeaseGrant, Operation, Permission, PutRequest, ROOT, RangeRequest, Request, Role, State,
    TxnRequest, User,
};

/// Reads `KEY`, `FROM..TO` or `FROM..`.
fn range(text: &'static str) -> KeyRange {
    match text.split_once("..") {
        None => KeyRange::single(text),
        Some((key, "")) => KeyRange::new(key, "\0"),
        Some((key, end)) => KeyRange::new(key, end),
    }
}

fn apply(state: &mut State, request: Request) -> Result<(), Error> {
    state.apply(state.applied().0 + 1, 1, &Command::internal(request)).result.map(drop)
}

fn add_user(name: &str) -> AuthCommand {
    UserAdd { name: name.into(), password: "hash".into() }
}

fn grant(user: &str, role: &str) -> AuthCommand {
    UserGrantRole { user: user.into(), role: role.into() }
}

fn revoke(user: &str, role: &str) -> AuthCommand {
    UserRevokeRole { user: user.into(), role: role.into() }
}

fn permit(kind: PermissionKind, keys: &'static str) -> AuthCommand {
    RoleGrantPermission { role: "app".into(), permission: Permission { kind, range: range(keys) } }
}

fn forbid(keys: &'static str) -> AuthCommand {
    RoleRevokePermission { role: "app".into(), range: range(keys) }
}

/// Returns a state with authentication on, in which `ann` has these permissions by the role `app`.
fn state_with(permissions: &[(PermissionKind, &'static str)]) -> State {
    let root = [add_user(ROOT), grant(ROOT, ROOT), Enable];
    let ann = [add_user("ann"), RoleAdd("app".into()), grant("ann", "app")];
    let permissions = permissions.iter().map(|&(kind, keys)| permit(kind, keys));

    let mut state = State::new();
    for change in root.into_iter().chain(ann).chain(permissions) {
        apply(&mut state, Request::Auth(change)).expect("a valid change");
    }
    state
}

fn actor(state: &State, user: &str) -> Actor {
    Actor { user: user.into(), auth_revision: state.auth().revision() }
}

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), ..PutRequest::default() }
}

#[test]
fn permissions_cover_a_range_only_without_a_gap() {
    let state = state_with(&[
        (Read, "b..d"),
        (ReadWrite, "d..f"),
        (Read, "e..h"),
        (Write, "h..j"),
        (Read, "j..l"),
        (Read, "m"),
        (Read, "x.."),
    ]);
    let ann = actor(&state, "ann");

    for keys in ["b", "c..d", "b..f", "b..h", "m", "y.."] {
        assert_eq!(state.check_range(Some(&ann), &range(keys)), Ok(()), "{keys}");
    }
    for keys in ["a", "a..c", "h", "b..i", "b..l", "m..n", "k..", "w.."] {
        let result = state.check_range(Some(&ann), &range(keys));
        assert_eq!(result, Err(Error::PermissionDenied), "{keys}");
    }
}

#[test]
fn each_part_of_a_request_needs_its_own_permission() {
    let state = state_with(&[(Read, "r"), (Write, "w"), (ReadWrite, "both")]);
    let swap = |key| Request::Put(PutRequest { prev_kv: true, ..put(key) });
    let delete = |key, prev_kv| DeleteRequest { range: range(key), prev_kv };
    let otherwise = |operation| TxnRequest { failure: vec![operation], ..TxnRequest::default() };
    let get = |key| otherwise(Operation::Range(RangeRequest::new(range(key))));
    let compare = |key| {
        let target = CompareTarget::Version(0);
        let compare = vec![Compare { range: range(key), result: CompareResult::Equal, target }];
        Request::Txn(TxnRequest { compare, ..TxnRequest::default() })
    };

    for (request, is_allowed) in [
        (Request::Put(put("w")), true),
        (Request::Put(put("r")), false),
        (swap("w"), false),
        (swap("both"), true),
        (Request::Delete(delete("w", false)), true),
        (Request::Delete(delete("r", false)), false),
        (Request::Delete(delete("w", true)), false),
        (compare("r"), true),
        (compare("w"), false),
        (Request::Txn(get("r")), true),
        (Request::Txn(otherwise(Operation::Txn(get("w")))), false),
        (Request::Txn(otherwise(Operation::Put(put("r")))), false),
        (Request::Txn(otherwise(Operation::Delete(delete("r", false)))), false),
        (Request::Auth(grant("ann", ROOT)), false),
    ] {
        let check = |user| {
            let command = Command { actor: Some(actor(&state, user)), request: request.clone() };
            state.check_command(&command)
        };
        let expected = if is_allowed { Ok(()) } else { Err(Error::PermissionDenied) };
        assert_eq!(check("ann"), expected, "{request:?}");
        assert_eq!(check(ROOT), Ok(()), "{request:?}");
    }
}

#[test]
fn a_lease_needs_the_permission_for_each_of_its_keys() {
    let mut state = state_with(&[(Read, "r"), (ReadWrite, "both")]);
    let ann = actor(&state, "ann");

    for (id, key, may_read, may_write) in
        [(1, "both", true, true), (2, "r", true, false), (3, "other", false, false)]
    {
        apply(&mut state, Request::LeaseGrant(LeaseGrant { id, ttl: 60 })).expect("a lease");
        apply(&mut state, Request::Put(PutRequest { lease: id, ..put(key) })).expect("a key");

        assert_eq!(state.check_lease_keys(Some(&ann), id).is_ok(), may_read, "{key}");
        assert_eq!(state.check_all_leases(Some(&ann)).is_ok(), may_read, "{key}");
        assert_eq!(state.check_renewal(Some(&ann), id).is_ok(), may_write, "{key}");
        let attach = Request::Put(PutRequest { lease: id, ..put("both") });
        for request in [attach, Request::LeaseRevoke(id)] {
            let command = Command { actor: Some(ann.clone()), request };
            assert_eq!(state.check_command(&command).is_ok(), may_write, "{command:?}");
        }
    }
}

#[test]
fn a_caller_is_a_known_user_with_a_current_token() {
    let mut state = state_with(&[]);
    let outdated = Actor { auth_revision: state.auth().revision() - 1, ..actor(&state, ROOT) };
    let callers = [
        (actor(&state, ROOT), Ok(())),
        (actor(&state, "ann"), Ok(())),
        (actor(&state, "nobody"), Err(Error::PermissionDenied)),
        (actor(&state, ""), Err(Error::UserEmpty)),
        (outdated, Err(Error::AuthOldRevision)),
    ];

    assert!(state.auth().is_enabled());
    for (caller, expected) in &callers {
        assert_eq!(state.check_user(Some(caller)), *expected, "{caller:?}");
        let is_admin = expected.is_ok() && caller.user == ROOT;
        assert_eq!(state.check_admin(Some(caller)).is_ok(), is_admin, "{caller:?}");
    }

    apply(&mut state, Request::Auth(Disable)).expect("authentication is turned off");
    assert!(!state.auth().is_enabled());
    assert!(callers.iter().all(|(caller, _)| state.check_admin(Some(caller)).is_ok()));
}

#[test]
fn each_change_outdates_tokens_and_root_cannot_be_locked_out() {
    const RAISES: Result<u64, Error> = Ok(1);
    const KEEPS: Result<u64, Error> = Ok(0);
    const INVALID: Result<u64, Error> = Err(Error::InvalidAuthManagement);
    let mut state = State::new();

    for (change, expected) in [
        (Enable, Err(Error::RootUserNotExist)),
        (add_user(ROOT), RAISES),
        (add_user(ROOT), Err(Error::UserAlreadyExists(ROOT.into()))),
        (Enable, Err(Error::RootRoleNotExist)),
        (grant(ROOT, ROOT), RAISES),
        (grant(ROOT, ROOT), KEEPS),
        (Enable, KEEPS),
        (UserDelete(ROOT.into()), INVALID),
        (RoleDelete(ROOT.into()), INVALID),
        (revoke(ROOT, ROOT), INVALID),
        (grant(ROOT, "app"), Err(Error::RoleNotFound("app".into()))),
        (RoleAdd("app".into()), RAISES),
        (grant(ROOT, "app"), RAISES),
        (revoke(ROOT, "app"), RAISES),
        (add_user("ann"), RAISES),
        (grant("ann", ROOT), RAISES),
        (revoke("ann", ROOT), RAISES),
        (UserChangePassword { name: "ann".into(), password: "new".into() }, RAISES),
        (permit(Read, ""), INVALID),
        (permit(Read, "b..a"), INVALID),
        (permit(Read, "a..b"), RAISES),
        (forbid("a"), Err(Error::PermissionNotGranted)),
        (forbid("a..b"), RAISES),
        (RoleDelete("app".into()), RAISES),
        (UserDelete("ann".into()), RAISES),
        (Disable, RAISES),
        (revoke(ROOT, ROOT), RAISES),
        (UserDelete(ROOT.into()), RAISES),
    ] {
        let before = state.auth().revision();
        let result = apply(&mut state, Request::Auth(change.clone()));
        assert_eq!(result.map(|()| state.auth().revision() - before), expected, "{change:?}");
    }
}

#[test]
fn a_role_that_is_added_again_has_no_users() {
    let mut state = state_with(&[(Read, "a")]);
    for change in [RoleDelete("app".into()), RoleAdd("app".into()), permit(Write, "b")] {
        apply(&mut state, Request::Auth(change)).expect("a valid change");
    }

    let ann = User { password: "hash".into(), ..User::default() };
    let app = Role { permissions: vec![Permission { kind: Write, range: range("b") }] };
    assert_eq!((state.auth().user("ann"), state.auth().role("app")), (Some(&ann), Some(&app)));
}

#[test]
fn imported_permissions_are_sorted_and_distinct() {
    let role = |keys: &[&'static str]| {
        let permissions = keys.iter().map(|keys| Permission { kind: Read, range: range(keys) });
        Role { permissions: permissions.collect() }
    };
    let auth = Auth::new(true, 1, [], [("app".to_owned(), role(&["b", "a", "b"]))]);
    assert_eq!(auth.role("app"), Some(&role(&["a", "b"])));
}
