#!/usr/bin/env bash
# Makes this machine a node of Kubernetes, with a private registry and the cluster's DNS. Nothing undoes it.
# The working directory has `kubeconfig` and the storage `registry`. Periods are long, because the machine may be emulated.
set -euo pipefail
readonly ADDRESS=10.99.0.1 PODS=10.244.0.0/24 SOCKET=/run/test-containerd/containerd.sock

service() { # PROGRAM ARGUMENT...
    cat > "/run/systemd/system/test-$1.service" << END
[Service]
ExecStart=$(command -v "$1") ${*:2}
WorkingDirectory=$PWD
Environment=GOGC=400
Delegate=yes
KillMode=process
LimitNOFILE=524288
TasksMax=infinity
END
    systemctl start "test-$1"
}

ip address replace $ADDRESS/32 dev lo
# As between machines, packets for a deleted pod get no answer.
ip route replace blackhole $PODS
modprobe nf_conntrack
sysctl -q net.ipv4.ip_forward=1
iptables -I FORWARD -s $PODS -d $PODS -j ACCEPT

# shellcheck disable=SC2016 # the hash of the password "test"
echo 'test:$2b$04$aWBqeD4wRPNFp839KpjN3uYeUnzvqZmlAGK2enFuaso2cln//xbAi' > htpasswd
cat > registry.yaml << END
version: 0.1
log: {level: error}
storage: {filesystem: {rootdirectory: $PWD/registry}}
auth: {htpasswd: {realm: test, path: htpasswd}}
http: {addr: "$ADDRESS:5000"}
END
service docker-registry serve registry.yaml

mkdir -p cni hosts/$ADDRESS:5000
echo "[host.'http://$ADDRESS:5000']" > hosts/$ADDRESS:5000/hosts.toml
cat > cni/pods.conflist << END
{"cniVersion": "1.0.0", "name": "pods",
 "plugins": [{"type": "ptp", "ipam": {"type": "host-local", "subnet": "$PODS", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
cat > containerd.toml << END
version = 2
root = "$PWD/containerd"
state = "${SOCKET%/*}"
grpc.address = "$SOCKET"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "$ADDRESS:5000/quorun/pause:1"
stats_collect_period = 600
registry.config_path = "$PWD/hosts"
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni" }
containerd.runtimes.runc = { runtime_type = "io.containerd.runc.v2", options = { SystemdCgroup = true } }
END
service containerd --config containerd.toml --log-level warn
timeout 600 sh -c "until ctr -a $SOCKET -n k8s.io images pull --plain-http -u test:test $ADDRESS:5000/quorun/pause:1; do sleep 3; done"

# Answers are cached for as long as with kubeadm.
cat > Corefile << END
. {
    bind $ADDRESS
    kubernetes cluster.local {
        kubeconfig kubeconfig test
        ttl 30
    }
    cache 30
}
END
service coredns
service kube-proxy --kubeconfig kubeconfig --hostname-override localhost --cluster-cidr $PODS --conntrack-max-per-core 0 \
    --iptables-sync-period 1h --nodeport-addresses 127.0.0.1/32 --healthz-bind-address 127.0.0.1:10256

cat > kubelet.yaml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: 127.0.0.1
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix://$SOCKET
cgroupDriver: systemd
clusterDNS: [$ADDRESS]
clusterDomain: cluster.local
resolvConf: ""
failSwapOn: false
makeIPTablesUtilChains: false
runtimeRequestTimeout: 15m
nodeStatusUpdateFrequency: 1m
nodeLeaseDurationSeconds: 600
containerLogMonitorInterval: 10m
volumeStatsAggPeriod: 10m
END
service kubelet --config kubelet.yaml --kubeconfig kubeconfig --hostname-override localhost --node-ip $ADDRESS --housekeeping-interval 1m
