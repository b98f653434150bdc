# shellcheck shell=bash
# Provides `use_helm`, which puts Helm into PATH without the rest of Kubernetes. Source this file after setup.sh.

use_helm() {
  local home
  home=$(tool_cache)/helm
  PATH=$PATH:$(kubernetes_bin):$home/bin
  command -v helm || install_conda_packages "$home" kubernetes-helm=4.1.3 || bash e2e/kubernetes/helm.sh "$home/bin"
}
