# One image for stations, APIs, relays and bridges. Build it in the repository's root:
#   docker build -f examples/deploy/Dockerfile -t roamcast:0.7.0 .
FROM python:3.15-slim AS build
WORKDIR /source
COPY LICENSE README.md constraints.txt pyproject.toml setup.cfg ./
COPY analytics analytics
COPY mh_agent mh_agent
COPY middleware middleware
COPY mss_station mss_station
COPY root_package root_package
COPY transport transport
RUN python -m venv /opt/roamcast \
    && /opt/roamcast/bin/pip install --no-cache-dir --constraint constraints.txt '.[backend]'

FROM python:3.15-slim
COPY --from=build /opt/roamcast /opt/roamcast
COPY examples/deploy/start_bridge.py /opt/start_bridge.py
COPY examples/deploy/restart_stations.py /opt/restart_stations.py
RUN useradd --uid 10001 --user-group --no-create-home roamcast \
    && install -d -o roamcast -g roamcast -m 700 /data \
    && chmod 644 /opt/start_bridge.py /opt/restart_stations.py
ENV PATH=/opt/roamcast/bin:$PATH
USER 10001:10001
CMD ["mss-station", "up", "/data/station"]
