//! The ways in which Kubernetes and Docker Compose differ.
//!
//! A Compose service is read as Kubernetes objects. Code that must treat it differently asks its
//! [`Platform`] for the property that it depends on, and its [`Vocabulary`] for the user's words.

use crate::{ManifestSet, Object};

#[derive(Debug)]
pub struct Platform {
    /// The objects are what the user has written, so a field can be added to them.
    pub has_written_objects: bool,
    /// Pods may run on several nodes, and move between them.
    pub has_nodes: bool,
    pub has_namespaces: bool,
    /// Clients need a Service and its ports. Otherwise a container's name reaches all its ports.
    pub has_services: bool,
    /// Volumes are claimed, with a size and a class.
    pub has_claims: bool,
    pub has_fs_group: bool,
    pub has_init_containers: bool,
    /// An update may start the new pod before it stops the old one.
    pub has_rollouts: bool,
    /// The files of a deployment can refer to a password in a Secret.
    pub has_secrets: bool,
    /// The files state the number of pods. Otherwise a command line may ask for more.
    pub states_replicas: bool,
    /// A container that is not ready gets no traffic.
    pub awaits_readiness: bool,
    /// A mounted config file is a file of the host. It is writable, and may have unseen neighbours.
    pub mounts_host_files: bool,
    /// A folder that the image declares as a volume gets one, which outlasts the container.
    pub keeps_image_volumes: bool,
    /// One workload can wait for another, as with `depends_on`.
    pub orders_starts: bool,
    /// A container that is stopped and started again keeps its files.
    pub restarts_in_place: bool,
    /// Other deployments share the network. They may bring a Redis, or be its clients.
    pub has_shared_network: bool,
    /// A task that ends is a Job. Otherwise any workload may be one.
    pub has_jobs: bool,
    /// A port can be published on the machine that runs the containers.
    pub publishes_ports: bool,
    /// An update replaces a container if a file gives one of its variables another value.
    pub updates_variables: bool,
    /// One workload can be started by its name, without the others.
    pub starts_by_name: bool,
    pub words: Vocabulary,
}

/// The names that a user knows from the platform's files.
#[derive(Debug)]
pub struct Vocabulary {
    /// A volume that goes with its pod, with its article.
    pub temporary_volume: &'static str,
    /// What an update replaces. Its plural ends in `s`.
    pub pod: &'static str,
    /// The machine of a pod.
    pub node: &'static str,
    /// The files of a deployment, in the plural.
    pub manifests: &'static str,
    /// What gives pods a name in the network.
    pub service: &'static str,
    pub readiness_probe: &'static str,
    /// What a pod mounts to keep its data.
    pub claim: &'static str,
    /// The same, in the advice to add one.
    pub new_claim: &'static str,
    pub persistent_volume: &'static str,
    /// What a folder is on if it goes with its pod, with its article.
    pub temporary_storage: &'static str,
    /// Whether an event that has an alias is called by it.
    pub uses_event_aliases: bool,
    /// The command that runs a program in a container.
    pub exec: &'static str,
    /// The advice for a workload that must read a changed file again.
    pub restart_for_file: &'static str,
    /// The field with the arguments of a container.
    pub arguments: &'static str,
    /// The setting that restarts a container which has ended.
    pub restart_always: &'static str,
    /// The advice for a client that may not reach Redis.
    pub admit_client: &'static str,
}

const KUBERNETES: Platform = Platform {
    has_written_objects: true,
    has_nodes: true,
    has_namespaces: true,
    has_services: true,
    has_claims: true,
    has_fs_group: true,
    has_init_containers: true,
    has_rollouts: true,
    has_secrets: true,
    states_replicas: true,
    awaits_readiness: true,
    mounts_host_files: false,
    keeps_image_volumes: false,
    orders_starts: false,
    restarts_in_place: false,
    has_shared_network: true,
    has_jobs: true,
    publishes_ports: false,
    updates_variables: false,
    starts_by_name: false,
    words: Vocabulary {
        pod: "pod",
        node: "node",
        manifests: "manifests",
        service: "Service",
        readiness_probe: "readiness probe",
        claim: "claim",
        new_claim: "PersistentVolumeClaim",
        persistent_volume: "persistent volume",
        temporary_storage: "a temporary volume",
        uses_event_aliases: false,
        exec: "kubectl exec POD --",
        restart_for_file: "Put a checksum of the ConfigMap or Secret into the annotations of the \
                           pod template, or restart it after the rollout.",
        temporary_volume: "an emptyDir",
        arguments: "args",
        restart_always: "restartPolicy: Always",
        admit_client: "Admit the application in the policy.",
    },
};

const COMPOSE: Platform = Platform {
    has_written_objects: false,
    has_nodes: false,
    has_namespaces: false,
    has_services: false,
    has_claims: false,
    has_fs_group: false,
    has_init_containers: false,
    has_rollouts: false,
    has_secrets: false,
    states_replicas: false,
    awaits_readiness: false,
    mounts_host_files: true,
    keeps_image_volumes: true,
    orders_starts: true,
    restarts_in_place: true,
    has_shared_network: false,
    has_jobs: false,
    publishes_ports: true,
    updates_variables: true,
    starts_by_name: true,
    words: Vocabulary {
        pod: "container",
        node: "host",
        manifests: "Compose files",
        service: "service",
        readiness_probe: "healthcheck",
        claim: "volume",
        new_claim: "named volume",
        persistent_volume: "named volume",
        temporary_storage: "no named volume",
        uses_event_aliases: true,
        exec: "docker compose exec SERVICE",
        restart_for_file: "Run `docker compose restart` for it after the rollout.",
        temporary_volume: "an anonymous volume",
        arguments: "command",
        restart_always: "restart: unless-stopped",
        admit_client: "Put both services on one network.",
    },
};

impl Vocabulary {
    /// The words for a text that is about no deployment, such as the manual.
    pub const OF_KUBERNETES: &'static Self = &KUBERNETES.words;

    pub fn new(of_compose: bool) -> &'static Self {
        if of_compose { &COMPOSE.words } else { Self::OF_KUBERNETES }
    }

    /// Makes a sentence from a constant that has fields in braces, such as `{pod}`.
    pub fn fill(&self, template: &'static str) -> String {
        let fields = [
            ("{pod}", self.pod),
            ("{node}", self.node),
            ("{manifests}", self.manifests),
            ("{service}", self.service),
            ("{readiness_probe}", self.readiness_probe),
            ("{claim}", self.claim),
            ("{new_claim}", self.new_claim),
            ("{persistent_volume}", self.persistent_volume),
        ];
        fields.iter().fold(template.to_owned(), |text, (field, word)| text.replace(field, word))
    }
}

impl Platform {
    /// Returns the platform of a workload. One that is missing counts as Kubernetes'.
    pub fn of(workload: Option<&Object>) -> &'static Self {
        if workload.is_some_and(Object::is_of_compose) { &COMPOSE } else { &KUBERNETES }
    }
}

#[doc(hidden)]
impl Object {
    pub fn platform(&self) -> &'static Platform {
        Platform::of(Some(self))
    }
}

#[doc(hidden)]
impl ManifestSet {
    pub fn platform(&self) -> &'static Platform {
        Platform::of(self.objects.iter().find(|object| object.is_of_compose()))
    }

    pub fn words(&self) -> &'static Vocabulary {
        &self.platform().words
    }

    /// Returns the name that the user has written for the object or container with this name.
    pub fn written_name<'n>(&'n self, name: &'n str) -> &'n str {
        let named = self.objects.iter().filter(|object| object.name() == name);
        named.map(Object::written_name).find(|written| *written != name).unwrap_or(name)
    }
}
