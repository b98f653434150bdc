watchAllNamespaces: true
monitoring:
  podMonitor:
    enabled: true
rbac:
  secretNamespaces: [shop]
