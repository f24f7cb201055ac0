//! `show`, `output` and `graph`.

use std::sync::Arc;

use isopod_base::indent_json;
use isopod_infra_config::{Config, Module, read_directory};
use isopod_infra_language::{Constants, Diagnostic, Result, evaluate};
use isopod_infra_model::{Plan, PlanMode, Provider, ProviderSource, Providers, State};
use isopod_infra_render as render;
use isopod_infra_values::{Type, convert, json};
use serde_json::{Value as Json, json};

use crate::plan_file::PlanFile;
use crate::run::Run;
use crate::sensitive::{Revealing, reveal_plan, reveal_state};
use crate::ui::to_stdout;
use crate::{Outcome, Session, fail};

pub(crate) fn print_plan(session: &Session, plan: &Plan, providers: &dyn Providers) {
    session.ui.changes(&if session.flags.on("show-sensitive") {
        render::plan_text(&reveal_plan(plan), &Revealing(providers), session.ui.width)
    } else {
        render::plan_text(plan, providers, session.ui.width)
    });
}

fn show_config(mut session: Session) -> Outcome {
    if !session.ui.json {
        return fail(
            "JSON output required for configuration",
            "The -config option requires -json.",
        );
    }
    let config = session.config()?;
    let providers = session.providers(&config)?;
    providers.preload([].into_iter())?;
    to_stdout(&format!(
        "{}\n",
        render::plan_json(&Plan::default(), &config, &providers)["configuration"]
    ));
    Ok(0)
}

/// Stands for providers that are not installed, so that nothing is rendered with a schema.
struct NoProviders;

impl Providers for NoProviders {
    fn unconfigured(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        Err(Diagnostic::error("Provider not available", source.to_string()))
    }

    fn start(&self, source: &ProviderSource) -> Result<Arc<dyn Provider>> {
        self.unconfigured(source)
    }
}

/// Prints one module without `init`, and so without expressions or the modules that it calls.
fn show_module(session: &Session, directory: &str) -> Outcome {
    if !session.ui.json {
        return fail("JSON output required for module", "The -module option requires -json.");
    }
    let module = Module::parse(directory, &read_directory(directory)?)?;
    let config = Config { module, ..Config::default() };
    let mut document =
        render::plan_json(&Plan::default(), &config, &NoProviders)["configuration"].take();
    remove_expressions(&mut document);

    for (name, call) in &config.module.calls {
        let entry = &mut document["root_module"]["module_calls"][&**name];
        *entry = json!({});
        for (key, expr) in
            [("source", Some(&call.source)), ("version_constraint", call.version.as_ref())]
        {
            if let Some(Ok(value)) = expr.map(|expr| evaluate(expr, &Constants)) {
                entry[key] = render::value_json(&value);
            }
        }
    }
    to_stdout(&format!("{document}\n"));
    Ok(0)
}

fn remove_expressions(document: &mut Json) {
    const KEYS: [&str; 5] =
        ["expression", "expressions", "count_expression", "for_each_expression", "schema_version"];
    fn strip(list: Option<&mut Json>) {
        let entries: Vec<&mut Json> = match list {
            Some(Json::Array(items)) => items.iter_mut().collect(),
            Some(Json::Object(items)) => items.values_mut().collect(),
            _ => Vec::new(),
        };
        for entry in entries.into_iter().filter_map(Json::as_object_mut) {
            entry.retain(|key, _| !KEYS.contains(&key.as_str()));
            strip(entry.get_mut("provisioners"));
        }
    }

    for path in ["/provider_config", "/root_module/outputs", "/root_module/resources"] {
        strip(document.pointer_mut(path));
    }
}

pub(crate) fn show(mut session: Session) -> Outcome {
    let flags = &session.flags;
    let plan_path = session.option("plan").map(str::to_owned);
    let module = session.option("module");
    let subjects = [
        flags.on("state"),
        flags.on("config"),
        plan_path.is_some(),
        module.is_some(),
        !flags.operands.is_empty(),
    ];
    if subjects.into_iter().filter(|chosen| *chosen).count() > 1 {
        return fail(
            "Conflicting object types to show",
            "Give only one of -state, -plan, -config, -module and a file.",
        );
    }
    if let Some(directory) = module {
        return show_module(&session, directory);
    }
    if flags.on("config") {
        return show_config(session);
    }

    let path = flags.operands.first().cloned().or(plan_path.clone());
    if let Some(path) = &path
        && let Some(saved) = PlanFile::read(path, &mut session)?
    {
        let config = saved.config(&mut session)?;
        let providers = session.providers(&config)?;
        providers.preload(saved.plan.changes.iter().map(|change| &change.provider.source))?;
        if session.ui.json {
            to_stdout(&format!("{}\n", render::plan_json(&saved.plan, &config, &providers)));
        } else {
            print_plan(&session, &saved.plan, &providers);
        }
        return Ok(0);
    }
    if let Some(path) = plan_path {
        return fail("Invalid plan file", format!("{path} is not a plan that isopod saved."));
    }

    // Here -state is a switch, not the name of a file.
    let root = session.root()?;
    let (mut state, warnings) = session.store_or_file(path.as_deref(), &root)?.load()?;
    warnings.iter().for_each(|warning| session.ui.warn_on_stderr(warning));
    let providers = session.providers(&Config::default())?;
    providers.preload(state.objects.values().map(|object| &object.provider.source))?;
    to_stdout(&if session.ui.json {
        format!("{}\n", render::state_json(&state, &providers))
    } else if state.serial == 0 && state.objects.is_empty() {
        "No state.\n".into()
    } else if session.flags.on("show-sensitive") {
        reveal_state(&mut state);
        render::state_text(&state, &Revealing(&providers))
    } else {
        render::state_text(&state, &providers)
    });
    Ok(0)
}

pub(crate) fn outputs_text(state: &State, show_sensitive: bool) -> String {
    state
        .outputs
        .iter()
        .map(|(name, output)| {
            format!(
                "{name} = {}\n",
                if output.sensitive && !show_sensitive {
                    "<sensitive>".into()
                } else {
                    render::format_value(&output.value)
                }
            )
        })
        .collect()
}

pub(crate) fn output(mut session: Session) -> Outcome {
    let root = session.root()?;
    let state = session.read_state(&root)?;
    let flags = &session.flags;
    let text = match (flags.operands.first(), flags.on("json"), flags.on("raw")) {
        (_, true, true) | (None, _, true) => {
            return fail(
                "Invalid output format",
                "-raw needs the name of an output, and cannot be combined with -json.",
            );
        }
        (None, true, _) => {
            let entries = state.outputs.iter().map(|(name, output)| {
                format!(
                    "{}:{{\"sensitive\":{},\"type\":{},\"value\":{}}}",
                    serde_json::json!(name),
                    output.sensitive,
                    output.value.ty().to_json(),
                    json::encode(&output.value)
                )
            });
            indent_json(&format!("{{{}}}", entries.collect::<Vec<_>>().join(",")), "  ") + "\n"
        }
        (None, ..) if state.outputs.is_empty() => {
            session.ui.diagnostic(&Diagnostic::warning(
                "No outputs found",
                "The state has no outputs. Define an output block and apply.",
            ));
            String::new()
        }
        (None, ..) => outputs_text(&state, flags.on("show-sensitive")),
        (Some(name), as_json, raw) => {
            let Some(output) = state.outputs.get(name.as_str()) else {
                return fail(
                    format!("Output \"{name}\" not found"),
                    "The output could not be found in the state. If you have just added it to the \
                     configuration, apply first.",
                );
            };
            match convert(&output.value, &Type::String).ok().as_ref().and_then(|text| text.as_str())
            {
                Some(text) if raw => text.into(),
                None if raw => {
                    return fail(
                        "Unsupported value for raw output",
                        format!(
                            "The -raw option only supports strings, numbers, and boolean values, \
                             but output value \"{name}\" is {}.",
                            output.value.ty().describe()
                        ),
                    );
                }
                _ => {
                    (if as_json {
                        json::encode(&output.value)
                    } else {
                        render::format_value(&output.value)
                    }) + "\n"
                }
            }
        }
    };
    to_stdout(&text);
    Ok(0)
}

pub(crate) fn graph(mut session: Session) -> Outcome {
    let mode = match session.flags.text("type").as_str() {
        "" | "plan" | "apply" => PlanMode::Normal,
        "plan-destroy" => PlanMode::Destroy,
        "plan-refresh-only" => PlanMode::RefreshOnly,
        _ => {
            return fail(
                "Unsupported graph type",
                "The -type must be plan, plan-destroy, plan-refresh-only or apply.",
            );
        }
    };
    let saved = match session.flags.text("plan").as_str() {
        "" => None,
        path => Some(PlanFile::read(path, &mut session)?.ok_or_else(|| {
            Diagnostic::error(
                "Invalid plan file",
                format!("{path} is not a plan that isopod saved."),
            )
        })?),
    };
    let config = match &saved {
        Some(saved) => saved.config(&mut session)?,
        None => session.config()?,
    };
    let dependencies = session
        .with_engine(&config, &session.providers(&config)?, |engine| engine.dependencies())??;
    session.ui.quiet = true;
    to_stdout(&match (session.flags.text("format").as_str(), saved) {
        ("" | "dot", _) => render::dot(&dependencies),
        ("svg", Some(saved)) => render::svg(&dependencies, &saved.plan),
        ("svg", None) => {
            let mut run = Run::open(session, config, "OperationTypePlan")?;
            let options = run.prepare(Some(mode))?;
            let (plan, diagnostics) = run.plan(options)?;
            if plan.errored {
                return Err(diagnostics);
            }
            render::svg(&dependencies, &plan)
        }
        _ => return fail("Unsupported graph format", "The -format must be dot or svg."),
    });
    Ok(0)
}
