#!/usr/bin/env bash
# Runs a control plane of Kubernetes on loopback, with its files in the working directory, until one of its programs ends.
set -euo pipefail
trap 'kill $(jobs -p)' EXIT

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=kubernetes \
    -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out certificate.pem
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" > tokens.csv
cat > kubeconfig << END
apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: "https://127.0.0.1:6443", certificate-authority-data: $(base64 -w 0 certificate.pem)}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
END
# Only a namespace with the guide's label admits the chart's pods.
cat > admission.yaml << END
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration: {apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: baseline}}
END

etcd --data-dir etcd --listen-client-urls http://127.0.0.1:12379 --advertise-client-urls http://127.0.0.1:12379 \
    --listen-peer-urls http://127.0.0.1:12380 &
kube-apiserver --etcd-servers http://127.0.0.1:12379 --bind-address 127.0.0.1 --advertise-address 10.99.0.1 \
    --endpoint-reconciler-type none --tls-cert-file certificate.pem --tls-private-key-file key.pem \
    --token-auth-file tokens.csv --authorization-mode RBAC --allow-privileged --admission-control-config-file admission.yaml \
    --service-account-issuer test --service-account-key-file certificate.pem --service-account-signing-key-file key.pem \
    --service-cluster-ip-range 10.96.0.0/24 --service-node-port-range 30080-30080 --kubelet-preferred-address-types Hostname &
timeout 600 sh -c 'until kubectl --kubeconfig kubeconfig get --raw /readyz; do sleep 3; done'
common=(--kubeconfig kubeconfig --leader-elect=false --secure-port 0)
kube-controller-manager "${common[@]}" --node-monitor-grace-period 1h &
kube-scheduler "${common[@]}" &
wait -n
