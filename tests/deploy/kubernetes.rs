//! The Helm chart and the manifests on a live Kubernetes. Without a Docker engine these tests are skipped.

mod control_plane;

use self::control_plane::Kubernetes;
use crate::security::tls::Authority;

const HELM: &str = "cairn deploy/helm/cairn --values tests/deploy/kubernetes/values.yaml --timeout 15m";
/// No test takes the volume of this pod, or removes the pod from the cluster.
const ADMIN: &str = "kubectl exec cairn-0 -c cairn -- cairn-admin";
const ROLLED_OUT: &str = "kubectl rollout status statefulset/cairn --timeout 15m";
/// How many keys the cluster has before the application begins.
const PRELOADED: usize = 20_000;

#[test]
#[ignore = "long"]
fn long_the_chart_is_operated_under_load_without_a_failed_write() {
    let Some(kube) = Kubernetes::start_or_skip() else { return };
    for step in [install, lose_a_volume, upgrade_while_a_pod_is_down, grow_by_one_shard, shrink_by_one_shard] {
        step(&kube);
        assert_all_acknowledged(&kube.run("kubectl logs application"));
    }
    let written = check_writes(&kube);
    let count = PRELOADED + written;
    kube.until(&format!("{ADMIN} status | grep 'shards: 3; keys: {count}$'"));
    let verify = "kubectl exec application -- cairn-admin verify /backups/cairn";
    kube.until(&format!("{verify} | grep 'whole, .*slots: all 16384; .*{count} in database 0'"));

    // A user that leaves the values leaves the cluster.
    kube.run(&format!("helm upgrade {HELM} --set podAnnotations.revision=2,users.shop=null"));
    assert!(!kube.run(&format!("{ADMIN} users")).contains("shop"));
    assert_no_restarts(&kube);
    restore_into_a_new_installation(&kube, count);
}

/// The volumes and the Secret are lost. The commands are those of the manual.
fn restore_into_a_new_installation(kube: &Kubernetes, key_count: usize) {
    let without_tls = kube.fails(&format!("helm upgrade {HELM} --set tls.secretName="));
    assert!(without_tls.contains("cannot switch TLS"), "{without_tls}");
    kube.run("helm uninstall cairn --wait; kubectl delete secret cairn");
    kube.run("kubectl delete pvc -l app.kubernetes.io/name=cairn");
    kube.run(&format!("helm install {HELM} --set 'replicas=0,backup.schedule=0 0 29 2 *' --wait"));
    let manual = include_str!("../../docs/kubernetes.md");
    let recipe = manual.split("```").find_map(|block| block.strip_prefix("sh").filter(|sh| sh.contains("job restore")));
    kube.run(&recipe.expect("the manual has it").replace("1h", "2m"));
    kube.until(&format!("{ADMIN} status | grep 'keys: {key_count}$'"));
}

fn install(kube: &Kubernetes) {
    let authority = Authority::for_hosts("DNS:*.cairn-nodes.default.svc,DNS:cairn-proxy");
    kube.copy(&authority.path(""), "/srv/tls");
    kube.run(
        "cd /srv/tls; kubectl create secret generic cairn-tls --from-file ca.crt \
         --from-file tls.crt=server.crt --from-file tls.key=server.key",
    );
    kube.run(&format!("helm install {HELM} --wait"));
    assert!(kube.run(&format!("{ADMIN} status")).contains("6 of 6 nodes answer; shards: 3"));
    assert_eq!(kube.run(&format!("{ADMIN} nodes")).matches(" zone-a ").count(), 6);
    assert_no_restarts(kube);
    kube.run("kubectl apply -f tests/deploy/kubernetes/application.yaml");
    kube.until("kubectl logs application | grep '^1 OK'");
    let commands = format!("seq {PRELOADED} | sed 's/.*/SET shop:preloaded:& &/'");
    kube.run(&format!("{commands} | {} | grep 'errors: 0,'", as_application("--pipe")));
    assert!(kube.run(&as_application("get other")).starts_with("NOPERM"));
}

/// The command line of a client in the application's pod.
fn as_application(arguments: &str) -> String {
    format!("kubectl exec -i application -- sh -c '$CLIENT {arguments}'")
}

fn assert_no_restarts(kube: &Kubernetes) {
    let counts = kube.run("kubectl get pods -l app.kubernetes.io/name=cairn -o jsonpath='{..restartCount}'");
    assert!(counts.split(' ').all(|count| count == "0"), "{counts}");
}

fn lose_a_volume(kube: &Kubernetes) {
    let id = || kube.run(&format!("{ADMIN} nodes | grep ' cairn-1\\.' | cut -c -8"));
    let former = id();
    kube.run("kubectl delete pvc data-cairn-1 --wait=false; kubectl delete pod cairn-1");
    kube.until(&format!("{ADMIN} status | grep '6 of 6 nodes answer'"));
    assert_ne!(id(), former);
}

/// The first pod of the rollout and the pod that is down are a majority of a shard.
fn upgrade_while_a_pod_is_down(kube: &Kubernetes) {
    let shards = kube.run(&format!("{ADMIN} shards | grep 'cairn-5\\.'"));
    let down = (1..5).map(|at| format!("cairn-{at}")).find(|pod| shards.contains(&format!("{pod}.")));
    let down = down.expect("a shard has three voters");
    kube.run(ROLLED_OUT);
    kube.run(&format!("kubectl cordon kube; kubectl delete pod {down}"));
    kube.run(&format!("helm upgrade {HELM} --no-hooks --set podAnnotations.revision=2"));
    kube.until("kubectl logs cairn-5 -c cairn | grep 'The pod waits before it stops'");
    kube.run(&format!("kubectl uncordon kube; {ROLLED_OUT}"));
    kube.until(&format!("{ADMIN} status"));
}

fn grow_by_one_shard(kube: &Kubernetes) {
    let first_pod = || kube.run("kubectl get pod cairn-5 -o jsonpath='{.metadata.uid}'");
    let before = first_pod();
    kube.run(&format!("helm upgrade {HELM} --set podAnnotations.revision=2,shards=4 --wait"));
    assert_eq!(kube.run(&format!("{ADMIN} shards --json")).matches(r#""slot_count":4096"#).count(), 4);
    assert_eq!(kube.run(&format!("{ADMIN} nodes")).matches(" replica ").count(), 4);
    assert_eq!(first_pod(), before, "growth restarts no pod");
}

fn shrink_by_one_shard(kube: &Kubernetes) {
    for command in [&format!("helm upgrade {HELM} --set podAnnotations.revision=2"), "helm rollback cairn 2"] {
        let said = kube.fails(command);
        assert!(said.contains("cairn-shrink-check"), "{said}");
        assert!(kube.run("kubectl logs job/cairn-shrink-check").ends_with("first for each of: cairn-6 cairn-7"));
    }
    for pod in ["cairn-7", "cairn-6"] {
        let ip = kube.run(&format!("kubectl get pod {pod} -o jsonpath='{{.status.podIP}}'"));
        let rules = format!("iptables-save -t nat | grep -c 'cairn-proxy.*to-destination {ip}:'");
        kube.run(&format!("{rules}; {ADMIN} drain {pod}; kubectl wait --for condition=Ready=false pod/{pod}"));
        // The manual sleeps here, until kube-proxy has updated its rules.
        kube.until(&format!(r#"test "$({rules})" = 0"#));
        kube.run(&format!("{ADMIN} remove {pod}"));
    }
    kube.run("helm rollback cairn 2 --wait");
}

fn assert_all_acknowledged(log: &str) {
    let failed: Vec<&str> = log.lines().filter(|line| !line.trim_end().ends_with(" OK")).collect();
    assert!(failed.is_empty(), "of {} writes: {failed:#?}", log.lines().count());
}

/// Stops the application, and checks that each of its writes was acknowledged and is there. Returns their number.
fn check_writes(kube: &Kubernetes) -> usize {
    kube.run("kubectl exec application -- touch /tmp/stop");
    kube.until("kubectl logs --tail 1 application | grep stopped");
    let log = kube.run("kubectl logs application | head -n -1");
    assert_all_acknowledged(&log);
    let count = log.lines().count();
    let read = kube.run(&format!("seq {count} | sed 's/^/GET shop:/' | {}", as_application("")));
    assert!(count > 500 && read.lines().eq((1..=count).map(|number| number.to_string())), "{read}");
    count
}

#[test]
#[ignore = "long"]
fn long_the_manifests_keep_serving_while_pods_are_evicted_as_fast_as_the_budget_allows() {
    let Some(kube) = Kubernetes::start_or_skip() else { return };
    kube.run("kubectl create secret generic cairn --from-literal password=sesame --from-literal cluster-secret=secret");
    let for_this_machine =
        r#"sed -E 's/cpu: "1"/cpu: 50m/; s/3Gi/1Gi/; s/^( *)image: cairn.*/&\n\1imagePullPolicy: Never/'"#;
    kube.run(&format!("kubectl kustomize deploy/kubernetes | {for_this_machine} | kubectl apply -f -; {ROLLED_OUT}"));
    assert_no_restarts(&kube);
    kube.run(&format!("{for_this_machine} deploy/kubernetes/sidecar.yaml | kubectl apply -f -"));
    kube.run("kubectl rollout status deployment/app --timeout 5m");
    for at in 0..6 {
        let eviction = format!(r#"{{"apiVersion":"policy/v1","kind":"Eviction","metadata":{{"name":"cairn-{at}"}}}}"#);
        let path = format!("/api/v1/namespaces/default/pods/cairn-{at}/eviction");
        kube.until(&format!("echo '{eviction}' | kubectl create --raw {path} -f -"));
    }
    kube.until(r#"test -z "$(kubectl get pod cairn-5 -o jsonpath='{.metadata.deletionTimestamp}')""#);
    kube.until("kubectl wait --for condition=Ready pod/cairn-5");
    // Two applications increment one counter, so each number appears once.
    let visits = kube.run("kubectl exec cairn-0 -- redis-cli -p 6380 -a sesame get visits");
    let visits: usize = visits.parse().expect("a number");
    kube.until(&format!("kubectl logs -l app.kubernetes.io/name=app -c app --tail -1 | grep -x {}", visits + 2));
    let log = kube.run("kubectl logs -l app.kubernetes.io/name=app -c app --tail -1");
    let mut counts: Vec<usize> = log.lines().map(|line| line.parse().unwrap_or_else(|_| panic!("{line}"))).collect();
    counts.sort_unstable();
    assert!(visits > 60 && counts[..visits].iter().copied().eq(1..=visits), "{counts:?}");
}
