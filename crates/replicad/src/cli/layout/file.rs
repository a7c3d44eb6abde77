//! The file that carries a plan from `layout plan` to `layout apply`.
//!
//! The file is JSON. Its checksum covers the parsed plan, so an editor or a version control system
//! may change the encoding, the line endings and the indentation.

use replica::layout::Plan;
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use twox_hash::XxHash3_64;

use crate::cli::{CliError, cannot};
use crate::config::read_text;

const FORMAT: u32 = 1;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PlanFile {
    /// The version of the file format.
    replicad_plan: u32,
    /// The ID of the cluster. Two clusters can have equal layouts.
    cluster: String,
    checksum: String,
    plan: Plan,
}

/// The field that every format has.
#[derive(Deserialize)]
struct Header {
    replicad_plan: u32,
}

impl PlanFile {
    /// Returns the plan, if it was made for the cluster with this ID.
    pub(super) fn plan_for(self, cluster: &str) -> Result<Plan, CliError> {
        if self.cluster == cluster {
            Ok(self.plan)
        } else {
            Err(format!(
                "the plan was made for cluster {}, but the node belongs to cluster {cluster}; \
                 nothing was changed",
                self.cluster
            )
            .into())
        }
    }
}

pub(super) fn write(path: &Path, cluster: &str, plan: &Plan) -> Result<(), CliError> {
    let file = PlanFile {
        replicad_plan: FORMAT,
        cluster: cluster.to_owned(),
        checksum: checksum(cluster, plan)?,
        plan: plan.clone(),
    };
    let text = serde_json::to_string_pretty(&file)?;
    fs::write(path, text + "\n").map_err(cannot("write the plan to", path))
}

pub(super) fn read(path: &Path) -> Result<PlanFile, CliError> {
    let text = read_text(path).map_err(cannot("read the plan from", path))?;
    parse(&text).map_err(|problem| {
        format!(
            "{} {problem}; nothing was changed; run `replicad layout plan --out FILE` again",
            path.display()
        )
        .into()
    })
}

/// Returns the contents of a plan file, or the predicate of a sentence about the file.
fn parse(text: &str) -> Result<PlanFile, String> {
    let header: Header = serde_json::from_str(text).map_err(|error| {
        if error.is_eof() {
            "is empty or truncated".to_owned()
        } else {
            format!("is not a plan file ({error})")
        }
    })?;
    if header.replicad_plan != FORMAT {
        let format = header.replicad_plan;
        return Err(format!(
            "has format {format}, but this version reads format {FORMAT}"
        ));
    }
    let file: PlanFile =
        serde_json::from_str(text).map_err(|error| format!("was edited or damaged ({error})"))?;
    if checksum(&file.cluster, &file.plan).is_ok_and(|sum| sum == file.checksum) {
        Ok(file)
    } else {
        Err("was edited or damaged (its checksum does not match)".into())
    }
}

fn checksum(cluster: &str, plan: &Plan) -> Result<String, CliError> {
    let bytes = serde_json::to_vec(&(cluster, plan))?;
    Ok(format!("{:016x}", XxHash3_64::oneshot(&bytes)))
}
