//! Predicts why an API server would refuse an object, with the server's own messages as far as we
//! know them. The local target validates objects with these rules too.
//!
//! An object without refusals may still be refused by a real cluster (quotas, webhooks, rules not
//! known here). The other way round is a bug: `crates/local/src/control/differential/` fails on a
//! rule that the real server has not confirmed, and `newer` takes out what a later version accepts.

mod container;
mod immutable;
mod metadata;
mod newer;
mod pod;
mod policy;
mod service;
mod sites;
mod storage;
mod words;
mod workload;

use super::{pointer, schema};
use crate::{Object, Place};
use serde::Serialize;
use words::RefusalCollector;

/// One reason for which an API server would refuse an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Refusal {
    /// The location of the field, or of its nearest parent if the field is missing.
    pub place: Place,
    /// The JSON pointer to the field. It is empty for the whole object.
    pub pointer: String,
    /// The whole message.
    pub reason: String,
    /// Why a later version of Kubernetes may accept the field, with the remedy.
    #[serde(skip)]
    doubt: Option<String>,
}

impl Refusal {
    /// Refuses the field at the pointer `at`, with a message such as
    /// `Deployment.apps "redis" is invalid: spec.replicas: …`.
    #[must_use]
    #[track_caller]
    pub fn of(object: &Object, at: &str, message: &str) -> Self {
        Self::with_field_name(object, at, &pointer::dotted(&object.json, at), message)
    }

    /// Like [`Self::of`], for a field that the server's message calls `field` instead of its path.
    #[track_caller]
    fn with_field_name(object: &Object, at: &str, field: &str, message: &str) -> Self {
        let kind = object.kind();
        let group = object.group();
        let name = object.name();
        let dot = if group.is_empty() { "" } else { "." };
        let reason = format!("{kind}{dot}{group} \"{name}\" is invalid: {field}: {message}");

        Self::note_site(&reason);
        Self::verbatim(object, at, reason)
    }

    /// Refuses the field at the pointer `at` with a message that is already complete.
    fn verbatim(object: &Object, at: &str, reason: String) -> Self {
        Self { place: object.place_of(at), pointer: at.to_owned(), reason, doubt: None }
    }
}

/// The result of checking an object against the API server's schema.
enum SchemaOutcome {
    /// The kind is not built in, so its schema is not known.
    UnknownKind,
    /// The version is not served or a value has the wrong type, so validation stops here.
    Undecodable(Refusal),
    /// The object can be validated further. There is one refusal for each unknown field.
    Decoded(Vec<Refusal>),
}

#[doc(hidden)]
impl Object {
    /// Returns the ways in which the object violates the API server's schema: a version that is not
    /// served, a value of the wrong type, or unknown fields.
    #[must_use]
    pub fn misfits(&self) -> Vec<Refusal> {
        match self.check_schema() {
            SchemaOutcome::UnknownKind => Vec::new(),
            SchemaOutcome::Undecodable(refusal) => vec![refusal],
            SchemaOutcome::Decoded(refusals) => only_certain(refusals),
        }
    }

    /// Returns all reasons for which any API server would refuse the object. There are none for
    /// kinds that are not built in.
    ///
    /// A value of the wrong type hides all other refusals, as it does on a real server.
    #[must_use]
    pub fn refusals(&self) -> Vec<Refusal> {
        only_certain(self.refusals_of_our_server())
    }

    /// Returns the location and the reason if the object has no mistake, but a field that only a
    /// later version of Kubernetes may accept. Such an object is not tested.
    pub fn too_new(&self) -> Option<(Place, String)> {
        let refusals = self.refusals_of_our_server();
        if refusals.iter().any(|refusal| refusal.doubt.is_none()) {
            return None;
        }

        let Refusal { place, pointer: at, doubt, .. } = refusals.into_iter().next()?;
        Some((place, format!("{}: {}", pointer::dotted(&self.json, &at), doubt?)))
    }

    /// Like [`Self::refusals`], with those that a later version may not have.
    pub fn refusals_of_our_server(&self) -> Vec<Refusal> {
        let mut refusals = match self.check_schema() {
            SchemaOutcome::UnknownKind => return Vec::new(),
            SchemaOutcome::Undecodable(refusal) => return vec![refusal],
            SchemaOutcome::Decoded(refusals) => refusals,
        };

        let mut report = RefusalCollector::new(self);
        metadata::check(&mut report);
        workload::check(&mut report);
        service::check(&mut report);
        storage::check(&mut report);
        policy::check(&mut report);

        for refusal in report.refusals {
            let doubt = newer::doubt_about_value(self, &refusal.pointer);
            refusals.push(Refusal { doubt, ..refusal });
        }
        refusals
    }

    fn check_schema(&self) -> SchemaOutcome {
        let api_version = self.api_version();
        let kind = self.kind();
        let Some(decoded) = schema::decode_object(api_version, kind, &self.json) else {
            if !schema::is_served_elsewhere(api_version, kind) {
                return SchemaOutcome::UnknownKind;
            }
            let reason = format!(
                "no matches for kind \"{kind}\" in version \"{api_version}\"; ensure CRDs are \
                 installed first"
            );
            return SchemaOutcome::Undecodable(Refusal::verbatim(self, "/apiVersion", reason));
        };

        if let Some(mismatch) = decoded.type_mismatch {
            let reason = schema::type_mismatch_message(api_version, kind, &mismatch);
            return SchemaOutcome::Undecodable(Refusal::verbatim(self, &mismatch.pointer, reason));
        }

        let mut refusals = Vec::new();
        for at in &decoded.unknown_fields {
            let field = pointer::dotted(&self.json, at);
            let reason = format!(".{field}: field not declared in schema");
            let doubt = newer::doubt_about_field(at, &decoded.known_names);
            refusals.push(Refusal { doubt, ..Refusal::verbatim(self, at, reason) });
        }
        SchemaOutcome::Decoded(refusals)
    }
}

fn only_certain(mut refusals: Vec<Refusal>) -> Vec<Refusal> {
    refusals.retain(|refusal| refusal.doubt.is_none());
    refusals
}

#[cfg(test)]
mod tests {
    use crate::ManifestSet;
    use rstest::rstest;

    const DEPLOYMENT: &str = "apiVersion: apps/v1
kind: Deployment
metadata:
  name: redis
spec:
  replicas: 1
  selector:
    matchLabels:
      app: redis
  template:
    metadata:
      labels:
        app: redis
    spec:
      containers:
        - name: redis
          image: redis:7
          ports:
            - containerPort: 6379
              name: redis
          env:
            - name: A
              value: b
          resources:
            requests:
              memory: 128Mi
            limits:
              memory: 256Mi
              cpu: 1
          livenessProbe:
            tcpSocket:
              port: redis
          volumeMounts:
            - name: data
              mountPath: /data
      volumes:
        - name: data
          persistentVolumeClaim:
            claimName: data
";

    /// `line reason` of each refusal.
    fn refusals(text: &str) -> Vec<String> {
        let set = ManifestSet::parse(text, "a.yaml").unwrap();
        set.objects
            .iter()
            .flat_map(crate::Object::refusals)
            .map(|refusal| format!("{} {}", refusal.place.line, refusal.reason))
            .collect()
    }

    #[test]
    fn a_good_deployment_is_not_refused() {
        assert_eq!(refusals(DEPLOYMENT), Vec::<String>::new());
    }

    #[rstest]
    #[case("  replicas: 1", "  replica: 1", "6 .spec.replica: field not declared in schema")]
    #[case(
        "              cpu: 1",
        "              cpu: 1\n          livenesProbe: {}",
        "30 .spec.template.spec.containers[0].livenesProbe: field not declared in schema"
    )]
    #[case(
        "value: b",
        "value: 6379",
        "23 Deployment in version \"v1\" cannot be handled as a Deployment: json: cannot \
         unmarshal number into Go struct field EnvVar.spec.template.spec.containers.env.value of \
         type string"
    )]
    #[case(
        "replicas: 1",
        "replicas: \"1\"",
        "6 Deployment in version \"v1\" cannot be handled as a Deployment: json: cannot unmarshal \
         string into Go struct field DeploymentSpec.spec.replicas of type int32"
    )]
    #[case(
        "memory: 128Mi",
        "memory: 128mb",
        "26 Deployment in version \"v1\" cannot be handled as a Deployment: quantities must match \
         the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
    )]
    #[case(
        "replicas: 1",
        "replicas: -1",
        "6 Deployment.apps \"redis\" is invalid: spec.replicas: Invalid value: -1: must be \
         greater than or equal to 0"
    )]
    #[case(
        "        app: redis\n    spec",
        "        app: other\n    spec",
        "12 Deployment.apps \"redis\" is invalid: spec.template.metadata.labels: Invalid value: \
         {\"app\":\"other\"}: `selector` does not match template `labels`"
    )]
    #[case(
        "  selector:\n    matchLabels:\n      app: redis\n",
        "",
        "5 Deployment.apps \"redis\" is invalid: spec.selector: Required value"
    )]
    #[case(
        "          image: redis:7\n",
        "",
        "16 Deployment.apps \"redis\" is invalid: spec.template.spec.containers[0].image: \
         Required value"
    )]
    #[case(
        "          image: redis:7\n",
        "          image: redis:7\n        - name: redis\n          image: x\n",
        "18 Deployment.apps \"redis\" is invalid: spec.template.spec.containers[1].name: \
         Duplicate value: \"redis\""
    )]
    #[case(
        "containerPort: 6379",
        "containerPort: 70000",
        "19 Deployment.apps \"redis\" is invalid: \
         spec.template.spec.containers[0].ports[0].containerPort: Invalid value: 70000: must be \
         between 1 and 65535, inclusive"
    )]
    #[case(
        "            tcpSocket:\n              port: redis\n",
        "            periodSeconds: 5\n",
        "30 Deployment.apps \"redis\" is invalid: spec.template.spec.containers[0].livenessProbe: \
         Required value: must specify a handler type"
    )]
    #[case(
        "            tcpSocket:\n",
        "            successThreshold: 2\n            tcpSocket:\n",
        "31 Deployment.apps \"redis\" is invalid: \
         spec.template.spec.containers[0].livenessProbe.successThreshold: Invalid value: 2: must \
         be 1"
    )]
    #[case(
        "memory: 256Mi",
        "memory: 64Mi",
        "26 Deployment.apps \"redis\" is invalid: \
         spec.template.spec.containers[0].resources.requests: Invalid value: \"128Mi\": must be \
         less than or equal to memory limit of 64Mi"
    )]
    #[case(
        "        - name: data\n          pers",
        "        - name: date\n          pers",
        "34 Deployment.apps \"redis\" is invalid: \
         spec.template.spec.containers[0].volumeMounts[0].name: Not found: \"data\""
    )]
    #[case(
        "            claimName: data\n",
        "            claimName: \"\"\n",
        "39 Deployment.apps \"redis\" is invalid: \
         spec.template.spec.volumes[0].persistentVolumeClaim.claimName: Required value"
    )]
    #[case(
        "      volumes:\n",
        "      restartPolicy: Never\n      volumes:\n",
        "36 Deployment.apps \"redis\" is invalid: spec.template.spec.restartPolicy: Unsupported \
         value: \"Never\": supported values: \"Always\""
    )]
    #[case(
        "apiVersion: apps/v1",
        "apiVersion: extensions/v1beta1",
        "1 no matches for kind \"Deployment\" in version \"extensions/v1beta1\"; ensure CRDs are \
         installed first"
    )]
    #[case(
        "  replicas: 1\n",
        "  replicas: 1\n  strategy: {type: Recreate, rollingUpdate: {maxSurge: 1}}\n",
        "7 Deployment.apps \"redis\" is invalid: spec.strategy.rollingUpdate: Forbidden: may not \
         be specified when strategy `type` is 'Recreate'"
    )]
    fn one_mistake_gives_one_refusal(#[case] from: &str, #[case] to: &str, #[case] refused: &str) {
        assert!(DEPLOYMENT.contains(from), "the test's own text is stale: {from}");
        assert_eq!(refusals(&DEPLOYMENT.replacen(from, to, 1)), [refused]);
    }

    #[test]
    fn a_volume_without_a_source_is_taken_for_an_empty_one() {
        assert_eq!(
            refusals(
                &DEPLOYMENT
                    .replace("          persistentVolumeClaim:\n            claimName: data\n", "")
            ),
            Vec::<String>::new()
        );
    }

    #[test]
    fn an_empty_word_gets_its_default() {
        let pod = "{apiVersion: v1, kind: Pod, metadata: {name: p, labels: {version: }}, spec: \
                   {restartPolicy: '', dnsPolicy: '',
            terminationGracePeriodSeconds: -1, containers: [{name: c, image: i, imagePullPolicy: \
                   '',
            ports: [{containerPort: 1, hostPort: 0, protocol: ''}]}]}}";
        assert_eq!(refusals(pod), Vec::<String>::new());
        assert_eq!(
            refusals("{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {a: }}"),
            Vec::<String>::new()
        );
    }

    #[test]
    fn a_name_must_be_a_name() {
        let found = refusals(&DEPLOYMENT.replacen("name: redis", "name: Redis_1", 1));
        assert_eq!(found.len(), 1);
        assert!(
            found[0].starts_with(
                "4 Deployment.apps \"Redis_1\" is invalid: metadata.name: Invalid value: \
                 \"Redis_1\": a lowercase RFC 1123 subdomain"
            ),
            "{found:?}"
        );
    }

    #[rstest]
    #[case("{type: ClusterIP}", "Service \"r\" is invalid: spec.ports: Required value")]
    #[case(
        "{ports: [{port: 1}, {port: 2, name: b}]}",
        "Service \"r\" is invalid: spec.ports[0].name: Required value"
    )]
    #[case(
        "{ports: [{port: 0}]}",
        "Service \"r\" is invalid: spec.ports[0].port: Invalid value: 0: must be between 1 and \
         65535, inclusive"
    )]
    #[case(
        "{clusterIP: None, type: NodePort, ports: [{port: 1}]}",
        "Service \"r\" is invalid: spec.clusterIPs[0]: Invalid value: \"None\": may not be set to \
         'None' for NodePort services"
    )]
    #[case(
        "{type: Cluster, ports: [{port: 1}]}",
        "Service \"r\" is invalid: spec.type: Unsupported value: \"Cluster\": supported values: \
         \"ClusterIP\", \"ExternalName\", \"LoadBalancer\", \"NodePort\""
    )]
    fn a_service_is_refused(#[case] spec: &str, #[case] reason: &str) {
        assert_eq!(
            refusals(&format!(
                "apiVersion: v1\nkind: Service\nmetadata: {{name: r}}\nspec: {spec}\n"
            )),
            [format!("4 {reason}")]
        );
    }

    #[rstest]
    #[case("{clusterIP: None}")]
    #[case("{type: ExternalName, externalName: example.com}")]
    #[case("{ports: [{port: 6379, targetPort: redis}]}")]
    #[case::empty_ones_get_defaults(
        "{type: '', sessionAffinity: '', ports: [{port: 6379, targetPort: 0, protocol: ''}]}"
    )]
    fn a_service_is_taken(#[case] spec: &str) {
        assert_eq!(
            refusals(&format!(
                "apiVersion: v1\nkind: Service\nmetadata: {{name: r}}\nspec: {spec}\n"
            )),
            Vec::<String>::new()
        );
    }

    #[rstest]
    #[case(
        "{resources: {requests: {storage: 1Gi}}}",
        "PersistentVolumeClaim \"c\" is invalid: spec.accessModes: Required value: at least 1 \
         access mode is required"
    )]
    #[case(
        "{accessModes: [ReadWriteOnce]}",
        "PersistentVolumeClaim \"c\" is invalid: spec.resources[storage]: Required value"
    )]
    #[case(
        "{accessModes: [ReadWriteTwice], resources: {requests: {storage: 1Gi}}}",
        "PersistentVolumeClaim \"c\" is invalid: spec.accessModes: Unsupported value: \
         \"ReadWriteTwice\": supported values: \"ReadOnlyMany\", \"ReadWriteMany\", \
         \"ReadWriteOnce\", \"ReadWriteOncePod\""
    )]
    #[case(
        "{accessModes: [ReadWriteOnce], resources: {requests: {storage: 0}}}",
        "PersistentVolumeClaim \"c\" is invalid: spec.resources[storage]: Invalid value: \"0\": \
         must be greater than zero"
    )]
    fn a_claim_is_refused(#[case] spec: &str, #[case] reason: &str) {
        assert_eq!(
            refusals(&format!(
                "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: c}}\nspec: \
                 {spec}\n"
            )),
            [format!("4 {reason}")]
        );
    }

    #[test]
    fn budgets_and_policies_are_refused() {
        let found = refusals(
            "apiVersion: policy/v1\nkind: PodDisruptionBudget\nmetadata: {name: b}\nspec: \
             {minAvailable: 1, maxUnavailable: 1, selector: {}}\n---\napiVersion: \
             networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: p}\nspec:\n  \
             podSelector: {}\n  policyTypes: [In]\n  ingress:\n  - from: [{}]\n",
        );
        assert_eq!(found.len(), 3, "{found:#?}");
        assert!(found[0].contains("minAvailable and maxUnavailable cannot be both set"));
        assert!(found[1].contains("spec.ingress[0].from[0]: Required value: must specify a peer"));
        assert!(found[2].contains("spec.policyTypes[0]: Unsupported value: \"In\""));
    }

    #[rstest]
    #[case::right(
        "{from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}], ports: [{port: 1, \
         endPort: 2}]}",
        None
    )]
    #[case::no_range(
        "{from: [{ipBlock: {cidr: 10.0.0.0}}]}",
        Some("from[0].ipBlock.cidr: Invalid value: \"10.0.0.0\": must be a valid CIDR value")
    )]
    #[case::elsewhere(
        "{from: [{ipBlock: {cidr: 10.0.0.0/8, except: [11.0.0.0/16]}}]}",
        Some(
            "ipBlock.except[0]: Invalid value: \"11.0.0.0/16\": must be a strict subset of `cidr`"
        )
    )]
    #[case::all_of_it(
        "{from: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.0.0.0/8]}}]}",
        Some("must be a strict subset of `cidr`")
    )]
    #[case::host_bits("{from: [{ipBlock: {cidr: 10.1.2.3/8, except: [10.9.9.9/16]}}]}", None)]
    #[case::leading_zero("{from: [{ipBlock: {cidr: 10.01.0.0/16}}]}", Some("a valid CIDR value"))]
    #[case::signed_prefix("{from: [{ipBlock: {cidr: 10.0.0.0/+8}}]}", Some("a valid CIDR value"))]
    #[case::another_family(
        "{from: [{ipBlock: {cidr: '::/0', except: [10.0.0.0/8]}}]}",
        Some("must be a strict subset of `cidr`")
    )]
    #[case::backwards(
        "{ports: [{port: 2, endPort: 1}]}",
        Some("ports[0].endPort: Invalid value: 1: must be greater than or equal to `port`")
    )]
    #[case::from_nowhere(
        "{ports: [{endPort: 1}]}",
        Some("may not be specified when `port` is not specified")
    )]
    #[case::from_a_name(
        "{ports: [{port: redis, endPort: 1}]}",
        Some("may not be specified when `port` is non-numeric")
    )]
    fn the_ranges_of_a_policy_must_be_some(#[case] rule: &str, #[case] reason: Option<&str>) {
        let found = refusals(&format!(
            "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {{name: \
             p}}\nspec:\n  podSelector: {{}}\n  ingress:\n  - {rule}\n"
        ));
        assert_eq!(found.len(), usize::from(reason.is_some()), "{found:#?}");
        assert!(reason.is_none_or(|reason| found[0].contains(reason)), "{found:#?}");
    }

    #[test]
    fn configuration_must_be_text_with_sound_keys() {
        let found = refusals(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n  a b: \
             x\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: d}\ndata:\n  port: \
             6379\n---\napiVersion: v1\nkind: Secret\nmetadata: {name: s}\ndata:\n  password: \
             not*base64\n",
        );
        assert_eq!(found.len(), 3, "{found:#?}");
        assert!(found[0].starts_with(
            "5 ConfigMap \"c\" is invalid: data[a b]: Invalid value: \"a b\": a valid config key \
             must consist of"
        ));
        assert!(found[1].starts_with(
            "11 ConfigMap in version \"v1\" cannot be handled as a ConfigMap: json: cannot \
             unmarshal number into Go struct field ConfigMap.data.port of type string"
        ));
        assert!(
            found[2].starts_with("17 Secret in version \"v1\" cannot be handled as a Secret: "),
            "{found:#?}"
        );
    }

    #[test]
    fn kinds_of_others_are_not_judged() {
        assert_eq!(
            refusals(
                "apiVersion: monitoring.coreos.com/v1\nkind: ServiceMonitor\nmetadata: {name: \
                 m}\nspec: {anything: 1}\n"
            ),
            Vec::<String>::new()
        );
    }
}
