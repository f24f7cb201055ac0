//! Parts of the provider interface that the built-in provider does not use, with a scripted one.

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, SystemTime};

use isopod_infra_builtin::BuiltinProvisioners;
use isopod_infra_config::{Config, Loader, Module, ModuleRequest};
use isopod_infra_engine::Context;
use isopod_infra_language::{Result, Source};
use isopod_infra_model::{
    Action, AttributeSchema, ChangeRequest, Diagnostics, Mode, Object, Plan, PlanMode, PlanOptions,
    Provider, ProviderSchema, ProviderSource, Providers, Reply, Schema, Snapshot, State,
};
use isopod_infra_render::{change_json, plan_text};
use isopod_infra_values::{Step, Type, Value, format_path};

/// Every type has the attributes `a`, `b`, the map `tags`, and the write-only `secret`, which
/// forces a replacement. A refresh turns `"old"` into `"drifted"`. The type `test_slow` is planned
/// only after two renewals.
#[derive(Clone)]
struct Scripted {
    schema: ProviderSchema,
    calls: Arc<(Mutex<Vec<String>>, Condvar)>,
    meta: Value,
}

impl Scripted {
    fn new() -> Self {
        let config = Schema::new([("host", AttributeSchema::optional(Type::String))], []);
        let schema = ProviderSchema { config, functions: Default::default(), plans_destroy: false };
        Self { schema, calls: Arc::default(), meta: Value::NULL }
    }

    fn log(&self, call: String) {
        self.calls.0.lock().unwrap().push(call);
        self.calls.1.notify_all();
    }

    fn calls(&self) -> Vec<String> {
        self.calls.0.lock().unwrap().clone()
    }

    /// Runs an operation on a root module, whose calls all load `child`.
    fn with_engine<T>(
        &self,
        root: &str,
        child: &str,
        operation: impl FnOnce(Context<'_>) -> T,
    ) -> T {
        let root = Module::parse(".", &[Source::new("main.tf", root)]).unwrap();
        let config = Config::load(root, &Child(child), "default", &|_| Ok(None)).unwrap();
        operation(Context {
            config: &config,
            providers: self,
            provisioners: &BuiltinProvisioners,
            shows_sensitive: false,
            progress: &|_, _| {},
            workspace: "default",
            parallelism: 1,
            interrupted: &AtomicBool::new(false),
        })
    }

    fn plan_of(&self, root: &str, child: &str, state: &State) -> (Plan, Diagnostics) {
        self.with_engine(root, child, |engine| engine.plan(state, Default::default()))
    }

    fn state_of(&self, root: &str) -> State {
        let (plan, _) = self.plan_of(root, "", &State::default());
        self.with_engine(root, "", |engine| engine.apply(plan, None, &mut |_, _| {}).0)
    }
}

struct Child<'a>(&'a str);

impl Loader for Child<'_> {
    fn locate(&self, _: &ModuleRequest<'_>) -> Result<String> {
        Ok("m".into())
    }

    fn read(&self, _: &str) -> Result<Vec<Arc<Source>>> {
        Ok(vec![Source::new("m/main.tf", self.0)])
    }
}

impl Providers for Scripted {
    fn unconfigured(&self, _: &ProviderSource) -> Result<Arc<dyn Provider>> {
        Ok(Arc::new(self.clone()))
    }

    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        self.unconfigured(source)
    }
}

impl Provider for Scripted {
    fn schema(&self) -> &ProviderSchema {
        &self.schema
    }

    fn resource_schema(&self, _: Mode, _: &str) -> Option<Arc<Schema>> {
        let text = || AttributeSchema::optional(Type::String);
        let secret = AttributeSchema { write_only: true, ..text() };
        let tags = AttributeSchema::optional(Type::Map(Type::String.into()));
        let attributes = [("a", text()), ("b", text()), ("secret", secret), ("tags", tags)];
        Some(Arc::new(Schema::new(attributes, [])))
    }

    fn resource_types(&self, _: Mode) -> Vec<String> {
        Vec::new()
    }

    fn configure(&self, config: &Value) -> Reply {
        if !config.get("host").is_null() {
            self.log(format!("configure {:?}", config.get("host").as_str()));
        }
        Value::NULL.into()
    }

    fn open(&self, _: Mode, _: &str, config: &Value) -> Reply {
        config.clone().into()
    }

    fn meta_schema(&self) -> Option<Arc<Schema>> {
        self.resource_schema(Mode::Managed, "")
    }

    fn with_meta(&self, meta: &Value) -> Option<Arc<dyn Provider>> {
        Some(Arc::new(Self { meta: meta.clone(), ..self.clone() }))
    }

    fn upgrade(&self, kind: &str, stored: &Object) -> Reply {
        stored.value(&self.resource_schema(Mode::Managed, kind).unwrap()).into()
    }

    fn read(&self, _: &str, current: &Snapshot) -> Reply {
        let drift = &mut |_, value: &Value| {
            if value.as_str() == Some("old") { "drifted".into() } else { value.clone() }
        };
        current.value.map_children(drift).into()
    }

    fn plan(&self, request: ChangeRequest<'_>) -> Reply {
        if request.kind == "test_slow" {
            let (calls, changed) = &*self.calls;
            drop(changed.wait_timeout_while(
                calls.lock().unwrap(),
                Duration::from_secs(300),
                |calls| calls.len() < 2,
            ));
        } else {
            self.log(format!("plan {} {:?}", request.kind, self.meta.get("a").as_str()));
        }

        let has_secret = !request.config.get("secret").is_null();
        let requires_replace =
            Vec::from_iter(has_secret.then(|| vec![Step::Attribute("secret".into())]));
        Reply { requires_replace, ..request.next.clone().into() }
    }

    fn apply(&self, request: ChangeRequest<'_>) -> Reply {
        request.next.clone().into()
    }

    fn import(&self, _: &str, _: &str) -> Reply {
        Value::NULL.into()
    }

    fn open_ephemeral(&self, _: &str, config: &Value) -> (Reply, Option<SystemTime>) {
        let object = Snapshot { value: config.clone(), private: vec![0] };
        (Reply { object, ..Value::NULL.into() }, Some(SystemTime::now()))
    }

    fn renew(&self, _: &str, private: &[u8]) -> (Reply, Option<SystemTime>) {
        self.log(format!("renew {private:?}"));
        let object = Snapshot { value: Value::NULL, private: vec![private[0] + 1] };
        (Reply { object, ..Value::NULL.into() }, (private == [0]).then(SystemTime::now))
    }

    fn close(&self, _: &str, private: &[u8]) -> Reply {
        self.log(format!("close {private:?}"));
        Value::NULL.into()
    }
}

#[test]
fn an_ephemeral_resource_is_renewed_while_it_is_open() {
    let provider = Scripted::new();
    let root = r#"
        ephemeral "test_lease" "a" { a = "x" }
        resource "test_slow" "a" { secret = ephemeral.test_lease.a.a }
    "#;
    let (plan, _) = provider.plan_of(root, "", &State::default());
    assert_eq!(change_json(&plan.changes[0])["change"]["actions"][0], "open");
    assert_eq!(provider.calls(), ["renew [0]", "renew [1]", "close [2]"]);
}

#[test]
fn provider_meta_goes_with_the_resources_of_its_module() {
    let provider = Scripted::new();
    let root = r#"
        module "m" { source = "./m" }
        resource "test_outer" "a" { depends_on = [module.m] }
    "#;
    let child = r#"
        terraform {
          provider_meta "test" { a = "agent" }
        }
        resource "test_inner" "a" {}
    "#;
    provider.plan_of(root, child, &State::default());
    assert_eq!(provider.calls(), ["plan test_inner Some(\"agent\")", "plan test_outer None"]);
}

#[test]
fn a_write_only_attribute_can_force_a_replacement() {
    let provider = Scripted::new();
    let state = provider.state_of(r#"resource "test_thing" "a" {}"#);
    let (plan, _) = provider.plan_of(r#"resource "test_thing" "a" { secret = "x" }"#, "", &state);
    assert_eq!(plan.changes[0].action, Action::DeleteThenCreate);
}

#[test]
fn only_the_drift_that_others_refer_to_is_shown() {
    let provider = Scripted::new();
    let root = r#"
        resource "test_thing" "a" {
          a = "old"
          b = "old"
          lifecycle { ignore_changes = all }
        }
        output "o" { value = test_thing.a.b }
    "#;
    let (plan, _) = provider.plan_of(root, "", &provider.state_of(root));
    let text = plan_text(&plan, &provider, 78);
    let changed: Vec<&str> =
        text.lines().filter(|line| line.contains(" -> ")).map(str::trim).collect();
    // As in OpenTofu, a write-only attribute is listed beside any change.
    assert_eq!(changed, [r#"~ b      = "old" -> "drifted""#, r#"~ o = "old" -> "drifted""#]);
    assert!(text.contains("~ secret = (write-only attribute)"), "{text}");
}

#[test]
fn relevant_attributes_are_followed_through_arguments_and_modules() {
    let root = r#"
        resource "test_thing" "first" { count = 2 }
        resource "test_thing" "second" {
          a = test_thing.first[1].a
          b = test_thing.first[0].b
        }
        module "m" {
          source = "./m"
          given  = test_thing.second.a
        }
    "#;
    let provider = Scripted::new();
    let state = provider.state_of(root.split("module").next().unwrap());
    let child = "variable \"given\" {}\nresource \"test_thing\" \"new\" { a = var.given }";
    let (plan, _) = provider.plan_of(root, child, &state);

    let found =
        plan.relevant.iter().map(|(address, path)| format!("{address}{}", format_path(path)));
    assert_eq!(Vec::from_iter(found), ["test_thing.first[1].a", "test_thing.second.a"]);
}

#[test]
fn an_ephemeral_resource_is_opened_again_for_the_apply() {
    let provider = Scripted::new();
    provider.state_of(r#"ephemeral "test_lease" "a" {}"#);
    assert_eq!(provider.calls().iter().filter(|call| call.starts_with("close")).count(), 2);
}

#[test]
fn a_reference_to_a_deprecated_output_warns() {
    let child = r#"
        output "old" {
          value      = 1
          deprecated = "Use new."
        }
        output "new" { value = 1 }
    "#;
    for (name, expected) in [("old", &["Value derived from a deprecated source"][..]), ("new", &[])]
    {
        let root = format!(
            "module \"m\" {{ source = \"./m\" }}\noutput \"o\" {{ value = module.m.{name} }}"
        );
        let (_, diagnostics) = Scripted::new().plan_of(&root, child, &State::default());
        assert!(diagnostics.iter().all(|diagnostic| diagnostic.is_warning));
        assert_eq!(
            Vec::from_iter(diagnostics.iter().map(|diagnostic| &*diagnostic.summary)),
            expected
        );
    }
}

fn summaries(diagnostics: &Diagnostics) -> Vec<&str> {
    diagnostics.iter().map(|diagnostic| &*diagnostic.summary).collect()
}

#[test]
fn ignoring_an_attribute_of_a_map_warns() {
    for (entry, expected) in [
        ("tags.Name", &["Ineffective ignore_changes entry"][..]),
        ("tags[\"Name\"]", &[]),
        ("tags", &[]),
    ] {
        let root = format!(
            "resource \"test_thing\" \"a\" {{\ntags = {{ Name = \"x\" }}\n\
             lifecycle {{ ignore_changes = [{entry}] }}\n}}"
        );
        let (_, diagnostics) = Scripted::new().plan_of(&root, "", &State::default());
        assert_eq!(summaries(&diagnostics), expected, "plan with {entry}");
        let diagnostics = Scripted::new().with_engine(&root, "", |engine| engine.validate());
        assert_eq!(summaries(&diagnostics), expected, "validate with {entry}");
    }
}

#[test]
fn an_exclusion_without_the_key_of_its_module_warns() {
    let root = "module \"m\" {\nsource = \"./m\"\ncount = 1\n}";
    let child = "resource \"test_thing\" \"a\" {}";
    let provider = Scripted::new();
    let (plan, _) = provider.plan_of(root, child, &State::default());
    let state = provider.with_engine(root, child, |it| it.apply(plan, None, &mut |_, _| {}).0);

    for (exclude, warns) in
        [("module.m.test_thing.a", true), ("module.m[0].test_thing.a", false), ("module.m", false)]
    {
        let options =
            PlanOptions { excludes: vec![exclude.parse().unwrap()], ..Default::default() };
        let (_, diagnostics) = provider.with_engine(root, child, |it| it.plan(&state, options));
        let warning = "Ineffective -exclude option";
        assert_eq!(summaries(&diagnostics).contains(&warning), warns, "{exclude}");
    }
}

#[test]
fn a_deprecated_output_warns_when_it_comes_out_of_a_whole_module() {
    let child =
        "output \"old\" {\nvalue = 1\ndeprecated = \"No.\"\n}\noutput \"new\" { value = 1 }";
    for (expression, warns) in [
        ("module.m", true),
        ("module.m[0]", true),
        ("module.m[*].old", true),
        ("[for m in module.m : m.old]", true),
        ("module.m[length(\"\")].old", true),
        ("module.m[*].new", false),
        ("[for m in module.m : m.new]", false),
        ("length(module.m)", false),
    ] {
        let root = format!(
            "module \"m\" {{\nsource = \"./m\"\ncount = 1\n}}\nlocals {{ a = {expression} }}"
        );
        let (_, diagnostics) = Scripted::new().plan_of(&root, child, &State::default());
        let expected = Vec::from_iter(warns.then_some("Value derived from a deprecated source"));
        assert_eq!(summaries(&diagnostics), expected, "{expression}");
    }
}

#[test]
fn an_ephemeral_resource_is_closed_after_its_last_use() {
    let provider = Scripted::new();
    let root = r#"
        ephemeral "test_lease" "a" { a = "x" }
        locals { secret = ephemeral.test_lease.a.a }
        resource "test_user" "a" { secret = local.secret }
        resource "test_later" "a" { depends_on = [test_user.a] }
    "#;
    provider.plan_of(root, "", &State::default());
    let calls = provider.calls();
    let position = |start| calls.iter().position(|call| call.starts_with(start)).unwrap();
    assert!(["plan test_user", "close", "plan test_later"].map(position).is_sorted(), "{calls:?}");
}

#[test]
fn doubtful_provider_declarations_warn() {
    let required =
        "terraform {\nrequired_providers {\ntest = { source = \"hashicorp/test\" }\n}\n}\n";
    let call = "module \"m\" {\nsource = \"./m\"\nproviders = { test = test }\n}\n";
    let both = format!("{required}{call}");
    let renamed = required.replace("test =", "other =") + "resource \"test_thing\" \"a\" {}";
    let repeated = "locals { keys = toset([\"a\"]) }\n\
        provider \"test\" {\nalias = \"by\"\nfor_each = local.keys\n}\n\
        resource \"test_thing\" \"a\" {\nfor_each = local.keys\nprovider = test.by[each.key]\n}";
    for (root, child, expected) in [
        (&*both, required, &[][..]),
        (&both, "", &["Reference to undefined provider"]),
        (call, required, &["Reference to undefined provider"]),
        (&both, "provider \"test\" {}", &["Redundant empty provider block"]),
        (&renamed, "", &["Duplicate required provider"]),
        (repeated, "", &["Provider configuration for_each matches resource"]),
    ] {
        let (_, diagnostics) = Scripted::new().plan_of(root, child, &State::default());
        assert_eq!(summaries(&diagnostics), expected, "{root}{child}");
    }
}

#[test]
fn a_narrowed_apply_names_the_changes_that_it_leaves_out() {
    let root = |base: &str, target: &str| {
        format!(
            "resource \"test_thing\" \"base\" {{ a = \"{base}\" }}\n\
             resource \"test_thing\" \"top\" {{\na = \"{target}\"\ndepends_on = [test_thing.base]\n}}"
        )
    };
    let provider = Scripted::new();
    let state = provider.state_of(&root("1", "1"));

    for (target, expected) in [("1", &["update test_thing.base"][..]), ("2", &[])] {
        let targets = vec!["test_thing.top".parse().unwrap()];
        let (_, diagnostics) = provider.with_engine(&root("2", target), "", |engine| {
            let (plan, _) = engine.plan(&state, PlanOptions { targets, ..Default::default() });
            engine.apply(plan, None, &mut |_, _| {})
        });
        let named = diagnostics.iter().flat_map(|warning| warning.detail.split("\n  - ").skip(1));
        assert_eq!(Vec::from_iter(named), expected);
    }
}

/// A normal plan would read the data source only after the change to its dependency.
#[test]
fn a_targeted_destroy_configures_its_provider_from_a_pending_data_source() {
    let root = |version: &str| {
        format!(
            "resource \"other_cluster\" \"a\" {{ a = \"{version}\" }}\n\
             data \"other_address\" \"a\" {{\na = \"here\"\ndepends_on = [other_cluster.a]\n}}\n\
             provider \"test\" {{ host = data.other_address.a.a }}\n\
             resource \"test_thing\" \"a\" {{}}"
        )
    };
    let state = Scripted::new().state_of(&root("1"));
    let targets = vec!["test_thing.a".parse().unwrap()];
    let options = PlanOptions { mode: PlanMode::Destroy, targets, ..Default::default() };
    let (plan, _) = Scripted::new().with_engine(&root("2"), "", |it| it.plan(&state, options));

    let provider = Scripted::new();
    let (state, diagnostics) =
        provider.with_engine(&root("2"), "", |engine| engine.apply(plan, None, &mut |_, _| {}));
    assert_eq!(summaries(&diagnostics), [""; 0]);
    assert_eq!(provider.calls(), ["configure Some(\"here\")"]);
    let left = Vec::from_iter(state.objects.keys().map(ToString::to_string));
    assert_eq!(left, ["data.other_address.a", "other_cluster.a"]);
}

#[test]
fn an_apply_warns_where_it_departs_from_opentofu() {
    let before = r#"
        resource "test_thing" "a" { a = "x" }
        resource "test_thing" "b" { depends_on = [test_thing.a] }
        output "o" { value = test_thing.a.a }
    "#;
    let turned_around = r#"
        resource "test_thing" "a" {
          secret     = "x"
          depends_on = [test_thing.b]
        }
        resource "test_thing" "b" { secret = "x" }
    "#;
    let not_created = r#"
        resource "test_thing" "c" { a = "x" }
        output "o" { value = test_thing.c.a }
    "#;
    let provider = Scripted::new();
    let state = provider.state_of(before);
    for (root, mode, expected) in [
        (before, PlanMode::RefreshOnly, &[][..]),
        (turned_around, PlanMode::Normal, &["Recorded dependencies form a cycle"]),
        (not_created, PlanMode::RefreshOnly, &["Output not refreshed"]),
    ] {
        let (_, diagnostics) = provider.with_engine(root, "", |engine| {
            let (plan, _) = engine.plan(&state, PlanOptions { mode, ..Default::default() });
            engine.apply(plan, None, &mut |_, _| {})
        });
        assert_eq!(summaries(&diagnostics), expected);
    }
}
