// The display name of a cluster.

/**
 * NAMESPACE/NAME on Kubernetes, where node addresses contain both. Elsewhere the id, shortened if it is random.
 * @param {{ cluster_id?: string, nodes: { address: string }[] }} status
 */
export function clusterName({ cluster_id = "", nodes }) {
  const [, name, namespace] = /^([^.]+)-\d+\.\1-peers\.([^.]+)\.svc\b/.exec(nodes[0]?.address ?? "") ?? [];
  if (name) return `${namespace}/${name}`;
  return /^[0-9a-f-]{32,}$/.test(cluster_id) ? cluster_id.slice(0, 8) : cluster_id;
}
