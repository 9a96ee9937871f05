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
      - platforms.md
      - mqtt-and-nats.md
      - performance.md
  - Applications:
      - applications/messaging.md
      - applications/exactly-once.md
      - applications/recipes.md
      - applications/backend.md
      - applications/frameworks.md
      - applications/topics.md
      - applications/live.md
      - applications/rooms.md
      - applications/sign-in.md
      - applications/web.md
      - applications/react-native.md
      - applications/android.md
      - applications/mobile.md
      - applications/mobile-networks.md
      - applications/wakeup.md
      - applications/concurrency.md
      - applications/state.md
      - applications/testing.md
      - applications/station-mail.md
  - Operations:
      - operations/deployment.md
      - operations/containers.md
      - operations/checklist.md
      - operations/proxies.md
      - operations/configuration.md
      - operations/stations.md
      - operations/failover.md
      - operations/provisioning.md
      - operations/keys.md
      - operations/erasure.md
      - operations/topics.md
      - operations/clusters.md
      - operations/growth.md
      - operations/limits.md
      - operations/monitoring.md
      - operations/backup.md
      - operations/recovery.md
      - operations/upgrades.md
      - operations/audit.md
      - operations/troubleshooting.md
  - Reference:
      - APIs:
          - reference/api.md
          - reference/client.md
          - reference/typescript.md
          - reference/kotlin.md
          - reference/bridge.md
          - reference/workers.md
          - reference/worker-api.md
          - reference/admin-api.md
          - reference/http-api.md
          - reference/testing-api.md
          - reference/station-api.md
      - Behaviour:
          - reference/exceptions.md
          - reference/messages.md
          - reference/acknowledgement.md
          - reference/agent-state.md
          - reference/connections.md
          - reference/webhook.md
          - reference/limits.md
      - Stations:
          - reference/commands.md
          - reference/development.md
          - reference/settings.md
          - reference/configuration.md
          - station.toml: reference/station-toml.md
          - reference/audit.md
      - Protocols and formats:
          - reference/writing-an-agent.md
          - reference/host-link.md
          - reference/web-link.md
          - reference/station-link.md
          - reference/delivery-log.md
      - reference/glossary.md
  - Internals:
      - internals/architecture.md
      - internals/station-runtime.md
      - Protocols:
          - internals/fifo-broadcast.md
          - internals/causal-broadcast.md
          - internals/custody.md
          - internals/failover.md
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
      - internals/kotlin-agent.md
      - internals/audit.md
      - internals/testing.md
      - internals/simulator.md
      - internals/benchmarks.md
      - internals/bibliography.md
