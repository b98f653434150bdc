// What people call a cluster.

/**
 * NAMESPACE/NAME on Kubernetes, where the addresses of nodes contain both. Elsewhere the id, or the start of a random one.
 * @param {{ cluster_id?: string, nodes: { address: string }[] }} status
 */
export function clusterName({ cluster_id = "", nodes }) {
  const [, name, namespace] = /^([^.]+)-\d+\.\1-peers\.([^.]+)\.svc\b/.exec(nodes[0]?.address ?? "") ?? [];
  if (name) return `${namespace}/${name}`;
  return /^[0-9a-f-]{32,}$/.test(cluster_id) ? cluster_id.slice(0, 8) : cluster_id;
}
