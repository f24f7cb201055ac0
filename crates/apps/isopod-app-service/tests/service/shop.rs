//! An application of three services, and the commands that a team runs on it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use futures_util::FutureExt;
use isopod_app::{Application, Origin, Source, Variable, VariableChanges, VariableUpdate};
use isopod_app_service::{
    Conclusion, Deployment, Error, Proposal, Requester, RollbackRequest, Runtime, Store, assess,
    begin, finish, plan_rollback, plan_variables, recover,
};
use isopod_compose::Project;
use isopod_compose_executor::load_source;
use isopod_transaction::baseline::Findings;

use crate::fake::{Fake, Fault, Model, model_of, propose};

/// The compose file: each service's tag and mode, and further keys of `db`.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) migrate: &'static str,
    pub(crate) web: (u32, &'static str),
    pub(crate) db: (u32, &'static str),
    pub(crate) db_keys: &'static str,
    pub(crate) has_worker: bool,
}

pub(crate) const FIRST: Version =
    Version { migrate: "ok", web: (1, "ok"), db: (1, "ok"), db_keys: "", has_worker: false };

#[derive(Clone, Debug)]
pub(crate) enum Command {
    Up(Version),
    Rollback,
    Set(&'static str, String),
    SetPassword(&'static str, String),
}

impl Version {
    fn text(&self) -> String {
        let Self { migrate, web: (web_tag, web), db: (db_tag, db), db_keys, has_worker } = self;
        let worker = if *has_worker {
            r#"worker: {image: worker, environment: {GREETING: "${GREETING:-}"}}"#
        } else {
            ""
        };
        format!(
            r#"
services:
  migrate: {{image: "app:{web_tag}", environment: {{MODE: {migrate}}}}}
  db: {{image: "db:{db_tag}", environment: {{MODE: {db}}}, volumes: ["data:/data"], {db_keys}}}
  web:
    image: "app:{web_tag}"
    environment: {{MODE: "${{WEB_MODE:-{web}}}", GREETING: "${{GREETING:-}}${{PASSWORD:+ $PASSWORD}}"}}
    ports: ["80:80"]
    depends_on: {{migrate: {{condition: service_completed_successfully}}}}
  {worker}
volumes: {{data: {{}}}}
"#
        )
    }

    /// Returns its source, as a client that has read the stored variables sends it.
    pub(crate) fn source(&self, fake: &Fake) -> Source {
        let file = PathBuf::from("/shop/compose.yaml");
        Source {
            name: "shop".to_owned(),
            directory: "/shop".into(),
            start_directory: "/shop".into(),
            compose_files: vec![file.clone()],
            texts: BTreeMap::from([(file, self.text())]),
            absent: [PathBuf::from("/shop/.env")].into(),
            stored: fake.variables.own.clone(),
            ..Source::default()
        }
    }
}

/// Returns a site that runs the first version.
pub(crate) fn deployed() -> Fake {
    let mut fake = Fake::default();
    fake.record = Application::new("shop");
    fake.up(FIRST).message().unwrap();
    fake
}

/// Runs a future that never waits, as all of the fake's are.
pub(crate) fn now<T>(future: impl Future<Output = T>) -> T {
    future.now_or_never().expect("the fake never waits")
}

impl Fake {
    pub(crate) fn up(&mut self, version: Version) -> Conclusion {
        now(self.run(&Command::Up(version))).unwrap().unwrap()
    }

    pub(crate) fn set(&mut self, name: &'static str, value: &str) -> Option<Conclusion> {
        now(self.run(&Command::Set(name, value.to_owned()))).unwrap()
    }

    pub(crate) fn stored(&self, name: &str) -> Option<&str> {
        self.variables.own.get(name).map(|variable| variable.value.as_str())
    }

    pub(crate) fn image(&self, service: &str) -> &str {
        &self.containers[service].definition.image
    }

    /// Does what a site does for a command. There is no conclusion if that needs no release.
    pub(crate) async fn run(&mut self, command: &Command) -> Result<Option<Conclusion>, Fault> {
        let mut application = self.record.clone();
        let findings = assess(self, &mut application).await?;

        let proposal = match command {
            Command::Up(version) => proposal_of(version.source(self)),
            Command::Rollback => {
                let plan = match plan_rollback(self, &application, RollbackRequest::default()).await
                {
                    Err(Fault::Refused(Error::Rollback(_))) => return Ok(None),
                    plan => plan?,
                };
                let mut model = self.model(plan.target.number)?;
                for revision in &plan.revisions {
                    model = Self::mix(model, &model_of(&revision.after), &revision.changed);
                }
                let servers = model.keys().filter(|name| *name != "migrate").cloned().collect();
                let mut proposal = propose(model, servers);
                proposal.release.origin = Origin::Rollback(plan.target.number);
                plan.complete(&mut proposal);
                proposal
            }
            Command::Set(name, value) | Command::SetPassword(name, value) => {
                let update = update(name, value, matches!(command, Command::SetPassword(..)));
                match plan_variables(self, &application, &findings, &update, None).await? {
                    None => return Ok(None),
                    Some(proposal) => proposal,
                }
            }
        };
        self.transact(application, &findings, proposal).await
    }

    pub(crate) async fn transact(
        &mut self,
        mut application: Application,
        findings: &Findings,
        proposal: Proposal<Model, <Self as Store>::Work>,
    ) -> Result<Option<Conclusion>, Fault> {
        let requester = Requester { id: isopod_base::id::full(), ..Requester::default() };
        begin(self, &mut application, findings, proposal, requester).await?;
        let result = finish(self, &mut application).await?;
        let conclusion = self.conclusion.take().unwrap();
        assert_eq!(result, conclusion.message().map(drop));
        Ok(Some(conclusion))
    }

    /// Does what a site does when it finds that a command has died.
    pub(crate) async fn recover(&mut self) -> Result<Option<Conclusion>, Fault> {
        let mut application = self.record.clone();
        recover(self, &mut application).await?;
        Ok(self.conclusion.take())
    }
}

pub(crate) fn proposal_of(source: Source) -> Proposal<Model, <Fake as Store>::Work> {
    proposal_for(load_source(&source).unwrap(), source)
}

/// Like [`proposal_of`], for a source that is loaded already.
pub(crate) fn proposal_for(
    project: Project,
    source: Source,
) -> Proposal<Model, <Fake as Store>::Work> {
    let mut proposal = propose(model_of(&project), project.services.keys().cloned().collect());
    let services = proposal.applied.clone();
    proposal.deployments.push(Deployment { project, source: Some(source), services });
    proposal
}

pub(crate) fn update(name: &str, value: &str, is_password: bool) -> VariableUpdate {
    let variable = Variable {
        value: value.to_owned(),
        revision: value.to_owned(),
        is_password,
        ..Variable::default()
    };
    let values = BTreeMap::from([(name.to_owned(), Some(variable))]);
    VariableUpdate {
        changes: VariableChanges { values, is_for_previews: false },
        ..VariableUpdate::default()
    }
}
