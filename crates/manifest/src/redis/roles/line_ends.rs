//! Lists the scripts of a pod that Windows line ends (CRLF) break: those that its containers run at
//! their start, in a hook or in a probe.

use super::{
    commands::{ScriptRole, handler_walk},
    environment,
    launch::place_of,
    mounted, program,
    script::ScriptWalk,
    service_links::ServiceLinks,
};
use crate::{
    Container, ObjectIndex, ObjectKey, Place, Workload,
    object::{guard::Guard, json::every_text},
};
use redis_conformance_shell::{CarriageReturnEffect, Files};

/// A script that a container runs, and that a carriage return changes.
#[derive(Clone, Debug)]
pub struct CrlfScript {
    pub workload: ObjectKey,
    pub container: String,
    pub role: ScriptRole,
    /// The line if the script is a file of its own, or else the field that holds the script.
    pub place: Place,
    /// The number of the line within the script.
    pub line: usize,
    pub effect: CarriageReturnEffect,
    /// Whether the start, the hook or the probe certainly fails by it.
    pub is_fatal: bool,
}

impl CrlfScript {
    /// Returns at most one for each role of each container.
    pub fn all_in(index: &ObjectIndex<'_>, workload: &Workload<'_>) -> Vec<Self> {
        // An init container may hand its files to the others, so all are read or none.
        if !workload.containers().any(|container| has_carriage_return(index, &container)) {
            return Vec::new();
        }

        let mut containers: Vec<Container<'_>> = workload.containers().collect();
        containers.sort_by_key(|container| !container.init);
        let links = ServiceLinks::new(index);
        let mut written_files = Files::default();
        let mut scripts = Vec::new();
        for container in &containers {
            let guard = Guard::default();
            let environment = environment::variables_within(&guard, index, container);
            let files = mounted::files(index, container);
            let (machine, command) =
                program::prepare_start(index, &links, container, &environment, &files, &guard);

            let start = ScriptWalk::new(&machine, command.words, written_files.clone());
            scripts.extend(Self::in_walk(&start, container, ScriptRole::Start));
            for (role, field) in ScriptRole::HANDLERS {
                let handler = handler_walk(&machine, container, field, &start);
                scripts.extend(Self::in_walk(&handler, container, role));
            }
            if container.init {
                written_files = start.0.files.for_next_machine();
            }
        }
        scripts
    }

    fn in_walk(walk: &ScriptWalk, container: &Container<'_>, role: ScriptRole) -> Option<Self> {
        let found = walk.0.carriage_return.as_ref()?;
        Some(Self {
            workload: container.workload.object.key(),
            container: container.name().to_owned(),
            role,
            place: place_of(&found.location),
            line: found.line,
            effect: found.effect,
            is_fatal: found.is_fatal,
        })
    }
}

fn has_carriage_return(index: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let mut texts = Vec::new();
    every_text(container.json, &mut texts);
    texts.iter().any(|text| text.contains('\r'))
        || mounted::files(index, container).iter().any(|file| file.content.contains('\r'))
}
