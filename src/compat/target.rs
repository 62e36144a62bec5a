//! The released paths of the targets.

pub use redis_conformance_target::{
    Applied, Attached, CLIENT_LABEL, Capability, ContainerRef, DEFAULT_CLASS, Disk, ExecOutput,
    Fixture, Kill, Link, Loss, Manner, Obstacle, Order, Process, RESTARTS, Skip, Target,
    TargetError, Unsupported, Volume, WithoutProgram, hopeless, permanent_obstacle,
};

#[cfg(feature = "docker")]
pub mod docker {
    pub use redis_conformance_docker::{
        ContainerCommand, DockerError, Errand, container, run, sweep,
    };
}

pub mod image {
    pub use redis_conformance_images::{
        CLIENT_IMAGE, GLUTTON, GREETER, GREETER_PORT, Image, Listener, NODE_IMAGE, PAUSE, Programs,
        Replacement, Unpacked, cache, multicall, remove_leftovers,
    };

    pub mod archive {
        pub use redis_conformance_images::archive::{ArchiveError, Archived, write};
    }
}

#[cfg(feature = "kube")]
pub mod kube {
    pub use redis_conformance_kube::{
        Access, Cluster, ClusterInfo, Given, Healing, Journal, Mended, RepairAction, Repaired,
        mend_all, repair_all,
    };

    pub mod source {
        pub use redis_conformance_kube::source::{
            ClusterTool, Existing, Made, Maker, ManagedCluster, Source, reach,
        };
    }
}

pub mod local {

    pub mod control {
        pub use redis_conformance_local::control::{LocalOptions, LocalTarget};
        #[cfg(target_os = "linux")]
        pub use {
            redis_conformance_local::control::DISK, redis_conformance_local::control::LOCAL_PATH,
        };
    }

    pub mod node {
        pub use redis_conformance_local::node::{
            EnterError, Scratch, dispatch, enter, list_stale, started_by_user, sweep_stale,
        };
        #[cfg(target_os = "linux")]
        pub use {
            redis_conformance_local::node::inside, redis_conformance_local::node::run_directory,
        };
    }

    #[cfg(target_os = "linux")]
    pub mod runtime {
        pub use redis_conformance_local::runtime::{
            Allowed, Block, CgroupVersion, ContainerSpec, Direction, ExecError, Exit, Facts,
            FreezeError, Isolation, Mount, Names, Network, Peers, Ports, ProcessInfo, Root,
            Running, Sandbox, ServiceRule, StartError, facts,
        };

        pub mod storage {
            pub use redis_conformance_local::runtime::storage::{
                directory, give_to_group, memory, remove,
            };
        }
    }
}
