# Prometheus alert rules for the output of `kinstall status -prometheus`. See status.md.
groups:
  - name: kinstall
    rules:
      - alert: KinstallClusterUnusable
        expr: kinstall_findings{severity="critical"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Cluster {{ $labels.cluster }} can't be used: {{ $labels.code }}. Run kinstall status."
      - alert: KinstallFinding
        expr: kinstall_findings{severity!="critical"} > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "Cluster {{ $labels.cluster }} has the finding {{ $labels.code }}. Run kinstall status."
      # Status warns earlier, within cert_renew_before.
      - alert: KinstallCertificateExpires
        expr: kinstall_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.name }} of cluster {{ $labels.cluster }} expires within 7 days. Run kinstall status."
      - alert: KinstallRebootRequired
        expr: kinstall_host_reboot_required == 1
        for: 1d
        labels: {severity: info}
        annotations:
          summary: "Host {{ $labels.host }} needs a reboot. Run kinstall reboot -if-required."
      - alert: KinstallStatusMissing
        expr: absent(kinstall_healthy) or time() - kinstall_status_timestamp_seconds > 3600
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "kinstall status has stopped reporting. Check its scheduled job."
