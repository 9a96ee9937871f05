# Build with `python3 dev.py docs`.
site_name: Roamcast
site_description: Exactly-once, causally ordered messaging for mobile clients
strict: true
exclude_docs: |
  *.py
  __pycache__/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false
  features: [content.code.copy, navigation.tabs, navigation.footer]

extra_css: [assets/tables.css, assets/diagrams.css]

# site/index.html works from disk, without a web server or the internet.
plugins: [search, offline]
hooks: [docs/diagrams.py]
extra:
  polyfills: [assets/iframe-worker.js]  # otherwise `offline` links to a copy on the internet

markdown_extensions:
  - tables
  - toc:
      permalink: true
      toc_depth: 3
  - pymdownx.highlight
  - pymdownx.superfences

nav:
  - Start:
      - index.md
      - tutorial.md
      - concepts.md
      - guarantees.md
      - mqtt-and-nats.md
  - Applications:
      - applications/messaging.md
      - applications/exactly-once.md
      - applications/topics.md
      - applications/backend.md
      - applications/teams.md
      - applications/sign-in.md
      - applications/web.md
      - applications/android.md
      - applications/mobile.md
      - applications/wakeup.md
      - applications/testing.md
      - applications/station-mail.md
  - Operations:
      - operations/deployment.md
      - operations/containers.md
      - operations/stations.md
      - operations/failover.md
      - operations/production.md
      - operations/keys.md
      - operations/monitoring.md
      - operations/recovery.md
      - operations/erasure.md
      - operations/audit.md
  - Reference:
      - Applications:
          - reference/messages.md
          - reference/agent.md
          - reference/typescript.md
          - reference/kotlin.md
          - reference/bridge.md
          - reference/http-api.md
      - Stations:
          - reference/settings.md
          - reference/metrics.md
          - reference/troubleshooting.md
          - reference/upgrades.md
          - reference/audit.md
      - reference/exceptions.md
      - reference/limits.md
      - reference/glossary.md
      - performance.md
      - platforms.md
  - Python API and commands:
      - generated/api.md
      - generated/admin-api.md
      - generated/worker-api.md
      - generated/testing-api.md
      - generated/station-api.md
      - generated/commands.md
  - Internals:
      - internals/architecture.md
      - Protocols:
          - internals/fifo-broadcast.md
          - internals/causal-broadcast.md
          - internals/custody.md
          - internals/failover.md
          - internals/arrival-reports.md
          - internals/clocks.md
          - internals/subscriptions.md
          - internals/membership.md
          - internals/restore.md
          - internals/clusters.md
          - internals/delta-causal.md
          - internals/causal-unicast.md
          - internals/lan-update.md
          - internals/catching-up.md
          - internals/forgetting.md
      - Formats:
          - internals/writing-an-agent.md
          - internals/host-link.md
          - internals/web-link.md
          - internals/station-link.md
          - internals/delivery-log.md
      - internals/audit.md
      - internals/bibliography.md
