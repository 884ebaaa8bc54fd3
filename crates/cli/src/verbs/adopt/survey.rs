//! `adopt --out`: surveys namespaces, and writes their documents.

use std::io;
use std::path::Path;

use roadstead_agent::whole_file::{self, USUAL_MODE};
use roadstead_class::TENANT_LABEL;
use roadstead_class::survey::{Found, Options, Survey, survey};

use super::{Adopt, report};
use crate::failure::{Exit, Failure};
use crate::output::print_note;

const REPORT: &str = "report.txt";
/// The most entries of a list on the terminal. The file has all of them.
const SHOWN: usize = 8;

impl Adopt {
    pub(super) async fn survey(&self, folder: &Path) -> Result<(), Failure> {
        if self.selector.is_none() && self.names.is_empty() {
            return Err(Failure::usage("name the namespaces, or select them as in --selector app=shop"));
        } else if folder.exists() && !folder.read_dir().is_ok_and(|mut files| files.next().is_none()) {
            return Err(Failure::usage(format!("--out {}: it exists, and is no empty folder", folder.display()))
                .hint("remove it, or choose another"));
        }
        let client = self.connection.connect()?;
        let cluster = self.kube.connect(&client, Some(&self.cluster)).await?;
        print_note!("reading the namespaces of cluster/{}", self.cluster);
        let is_wanted = |name: &str| self.names.is_empty() || self.names.iter().any(|wanted| wanted == name);
        let mut found = cluster.read(self.selector.as_deref().unwrap_or_default(), is_wanted).await?;
        if let Some(name) = self.names.iter().find(|name| found.iter().all(|it| it.name() != *name)) {
            return Err(Failure::new(Exit::NotFound, format!("cluster/{} has no matching namespace {name:?}", self.cluster)));
        }
        let known = found.extract_if(.., |it: &mut Found| it.namespace["metadata"]["labels"][TENANT_LABEL].is_string()).count();
        if found.is_empty() {
            return Err(Failure::new(Exit::NotFound, format!("no namespace is left to survey; {known} belong to tenants already")));
        }
        print_note!("comparing {} namespaces; {known} more belong to tenants already", found.len());
        let taken: Vec<String> = client.classes(false).await?.into_iter().map(|class| class.name).collect();
        let survey = survey(&found, &Options { site: &cluster.site, taken: &taken, allows_credentials: self.i_know });
        write(folder, &survey).map_err(|error| Failure::failed(format!("cannot write to {}: {error}", folder.display())))?;
        self.output.text(&report::text(&survey, SHOWN));
        self.output.document(&report::document(&survey))?;
        if !survey.tenants.is_empty() {
            print_note!("\nnext, with the same kubeconfig: roadstead adopt --cluster {} -f {} --dry-run", self.cluster, folder.display());
        }
        match found.len() - survey.tenants.len() {
            0 => Ok(()),
            left => Err(Failure::failed(format!(
                "{left} of {} namespaces cannot be adopted yet: see {}",
                found.len(),
                folder.join(REPORT).display()
            ))),
        }
    }
}

fn write(folder: &Path, survey: &Survey) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    let write = |name: &str, text: &str| whole_file::replace(&folder.join(name), text.as_bytes(), USUAL_MODE);
    for class in &survey.classes {
        write(&format!("{}-{}.yaml", class.name, class.version), &class.document)?;
    }
    write("tenants.yaml", &survey.tenants.iter().map(|tenant| tenant.document.as_str()).collect::<Vec<_>>().join("---\n"))?;
    write(REPORT, &report::text(survey, usize::MAX))
}
