//! The released paths of the reports.

pub use redis_conformance_report::{
    CHANGE_FORMATS, ColorWhen, Compared, Event, FORMATS, Format, HTML, InspectableScenario,
    InspectionCommand, KeptScenarios, Narrator, Progress, Purpose, Recording, Run, RunReport,
    Screen, Selected, Stay, Staying, Style, Way, mutation_json, mutation_text, nearby, show,
    staying_text,
};
