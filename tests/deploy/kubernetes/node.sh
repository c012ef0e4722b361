#!/bin/bash
# The first process of a container that is a whole Kubernetes with one node. tests/deploy/kubernetes/control_plane.rs
# starts it, without a network and with a private cgroup namespace. It logs to /var/lib/k/log.
[ -f /.dockerenv ] && [ "$(hostname)" = kube ] || { echo "this runs only in its container" >&2; exit 1; }
set -eux
K=/var/lib/k IP=10.99.0.1
mkdir -p $K/log /etc/cni/net.d /mnt/proc
cd $K

start() {
    "$@" > "log/$1" 2>&1 &
}

# Only the container's own cgroups and network settings become writable.
for hierarchy in $(findmnt -rn -t cgroup,cgroup2 -o TARGET); do mount -o remount,bind,rw "$hierarchy"; done
mount -t proc proc /mnt/proc
mount --bind /mnt/proc/sys/net /proc/sys/net
umount /mnt/proc
mount --make-rshared /
ln -s /dev/null /dev/kmsg
# The kubelet insists on these machine-wide values. It gets plain files, and the machine keeps its own values.
for setting in vm/overcommit_memory=1 kernel/panic=10 kernel/panic_on_oops=1; do
    file=/run/$(basename "${setting%=*}")
    echo "${setting#*=}" > "$file"
    mount --bind "$file" "/proc/sys/${setting%=*}"
done
ip link add k0 type bridge
ip addr add $IP/24 dev k0
ip link set k0 up
ip route add default dev k0
openssl rand -hex 16 > /etc/machine-id

openssl genrsa -out accounts.key 2048
openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=kube -days 2 \
    -addext "subjectAltName=IP:127.0.0.1,IP:$IP,IP:10.96.0.1"
token=$(openssl rand -hex 16)
echo "$token,admin,1,system:masters" > tokens.csv
kubectl config set-cluster kube --server https://127.0.0.1:6443 --certificate-authority $K/api.crt
kubectl config set-credentials admin --token "$token"
kubectl config set-context kube --cluster kube --user admin
kubectl config use-context kube

cat > /etc/cni/net.d/10.conflist << END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/24"}}]}
END
cat > containerd.toml << END
version = 2
root = "$K/containerd"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "cairn-pause"
  restrict_oom_score_adj = true
  disable_hugetlb_controller = true
  disable_apparmor = true
  cni = {bin_dir = "/usr/lib/cni", conf_dir = "/etc/cni/net.d"}
END
cat > kubelet.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
address: $IP
cgroupDriver: cgroupfs
failSwapOn: false
clusterDNS: [$IP]
clusterDomain: cluster.local
resolvConf: ""
featureGates: {KubeletInUserNamespace: true}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: "0%", imagefs.available: "0%"}
END
# The caches are those of kubeadm, so the name of a new pod is stale for as long as on a real cluster.
cat > Corefile << END
.:53 {
    bind $IP
    errors
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG
        pods insecure
        ttl 30
    }
    cache 30
}
END

start containerd -c containerd.toml
start etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379 \
    --advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380
# Kubernetes 1.35 has this feature gate on by default.
start kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $IP --tls-cert-file api.crt \
    --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --service-account-issuer https://kube --service-cluster-ip-range 10.96.0.0/24 \
    --kubelet-preferred-address-types InternalIP --feature-gates PodTopologyLabelsAdmission=true
until kubectl get --raw /readyz; do sleep 1; done
start kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 \
    --service-account-private-key-file accounts.key --root-ca-file api.crt
start kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
start kubelet --kubeconfig "$KUBECONFIG" --config kubelet.yaml --root-dir $K/kubelet --node-ip $IP \
    --node-labels topology.kubernetes.io/zone=zone-a
start kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/24 --conntrack-max-per-core 0 \
    --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
start coredns -conf Corefile

# There is no provisioner, so claims bind to these volumes. A released volume is not used again.
for at in $(seq 32); do
    mkdir -p "volumes/$at"
    cat << END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$at}
spec:
  capacity: {storage: 10Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $K/volumes/$at}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
done | kubectl apply -f -
until kubectl get serviceaccount default && kubectl wait --for condition=Ready node/kube; do sleep 1; done
touch ready
wait
