//! `--change` of import and commit: instructions of a Dockerfile for a configuration.

use isopod_dockerfile::{Lex, parse_instruction};
use isopod_oci::image::ExecutionConfig;

use super::configure::{Configuration, get_env};
use crate::error::ImageError;

/// Applies instructions in order. Their variables are those of the configuration's environment.
pub(super) fn apply_all(
    config: &mut ExecutionConfig,
    instructions: &[String],
) -> Result<(), ImageError> {
    let mut cmd_set = false;
    for instruction in instructions {
        apply(config, &mut cmd_set, instruction.trim())
            .map_err(|reason| ImageError::Change { instruction: instruction.clone(), reason })?;
    }
    Ok(())
}

fn apply(
    config: &mut ExecutionConfig,
    cmd_set: &mut bool,
    instruction: &str,
) -> Result<(), String> {
    let parsed =
        parse_instruction("change", instruction, '\\').map_err(|error| error.to_string())?;
    let env = config.env.clone();
    let lookup = |name: &str| get_env(&env, name);
    Configuration { config, cmd_set, lex: Lex::new('\\'), lookup: &lookup }.apply(&parsed.kind)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(instructions: &[&str]) -> Result<ExecutionConfig, ImageError> {
        let mut config = ExecutionConfig::default();
        let instructions: Vec<String> = instructions.iter().map(|&it| it.to_owned()).collect();
        apply_all(&mut config, &instructions)?;
        Ok(config)
    }

    #[test]
    fn instructions_change_the_configuration() {
        let config = changed(&[
            r#"ENTRYPOINT ["/bin/nginx", "-g"]"#,
            "CMD echo hello world",
            "ENV A=1 B=\"two words\"",
            "ENV A three words",
            "ENV PATH=/usr/bin:$A C=${NONE:-c}",
            "LABEL x.y=z",
            "EXPOSE 80 53/udp 8000-8001",
            r#"VOLUME ["/data"]"#,
            "WORKDIR /srv",
            "WORKDIR www",
            "USER 33:33",
            "STOPSIGNAL SIGQUIT",
            "HEALTHCHECK --interval=5s --retries=3 CMD curl -f http://localhost/",
            "ONBUILD RUN make",
            r#"SHELL ["/bin/bash", "-c"]"#,
        ])
        .expect("valid");
        assert_eq!(config.entrypoint.as_deref().map(<[_]>::len), Some(2));
        let cmd = config.cmd.expect("set");
        assert_eq!(cmd, ["/bin/sh", "-c", "echo hello world"]);
        assert_eq!(
            config.env,
            ["A=three words", "B=two words", "PATH=/usr/bin:three words", "C=c"]
        );
        assert_eq!(config.labels["x.y"], "z");
        let ports: Vec<&str> = config.exposed_ports.keys().map(String::as_str).collect();
        assert_eq!(ports, ["53/udp", "80/tcp", "8000/tcp", "8001/tcp"]);
        assert!(config.volumes.contains_key("/data"));
        assert_eq!(config.working_dir, "/srv/www");
        assert_eq!(config.user, "33:33");
        let check = config.healthcheck.expect("set");
        assert_eq!((check.interval, check.retries), (Some(5_000_000_000), Some(3)));
        assert_eq!(check.test[0], "CMD-SHELL");
    }

    #[test]
    fn a_trigger_is_stored_unparsed() {
        let config = changed(&["ONBUILD /usr/bin/make all"]).expect("valid");
        assert_eq!(config.on_build, ["/usr/bin/make all"]);
    }

    #[test]
    fn a_shell_runs_what_comes_after_it() {
        let config = changed(&[r#"SHELL ["/bin/bash", "-ec"]"#, "CMD echo"]).expect("valid");
        assert_eq!(config.cmd.expect("set"), ["/bin/bash", "-ec", "echo"]);
    }

    #[test]
    fn an_entry_point_clears_the_command_of_the_image_below() {
        let below = || ExecutionConfig { cmd: Some(vec!["x".to_owned()]), ..Default::default() };
        let mut config = below();
        apply_all(&mut config, &[r#"ENTRYPOINT ["a"]"#.to_owned()]).expect("valid");
        assert_eq!(config.cmd, None);
        let mut config = below();
        let own = [r#"CMD ["b"]"#.to_owned(), r#"ENTRYPOINT ["a"]"#.to_owned()];
        apply_all(&mut config, &own).expect("valid");
        assert_eq!(config.cmd.expect("its own"), ["b"]);
    }

    #[test]
    fn bad_instructions_are_named() {
        for bad in [
            "",
            "RUN true",
            "EXPOSE http",
            "EXPOSE 90-80",
            "ENV A=\"x",
            "LABEL x",
            "HEALTHCHECK --interval=soon CMD x",
            "HEALTHCHECK",
            "SHELL sh",
            "STOPSIGNAL SIGNONE",
            "VOLUME $NONE",
            "LABEL $NONE=x",
            "ONBUILD FROM x",
        ] {
            let error = changed(&[bad]).expect_err(bad);
            assert!(error.to_string().starts_with("change "), "{error}");
        }
    }
}
