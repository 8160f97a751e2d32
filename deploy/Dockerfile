# Build from the root of the repository: docker build -f deploy/Dockerfile -t trunkline .
FROM node:24-slim AS build
WORKDIR /build
COPY . .
RUN npm ci --ignore-scripts && npm run build:packages && npm pack --ignore-scripts
WORKDIR /opt/trunkline
RUN npm install --prefix . --ignore-scripts --no-audit --no-fund /build/trunkline-*.tgz

FROM node:24-slim
COPY --from=build /opt/trunkline/node_modules /opt/trunkline/node_modules
COPY deploy/trunkline.json /etc/trunkline/trunkline.json
RUN mkdir -p /var/lib/trunkline && chown 1000:1000 /var/lib/trunkline
ENV PATH=/opt/trunkline/node_modules/.bin:$PATH TRUNKLINE_BIND=0.0.0.0
USER 1000:1000
# The dispatcher writes only to this volume, so the root file system can be read-only.
VOLUME /var/lib/trunkline
EXPOSE 7400 7480
HEALTHCHECK CMD ["node", "-e", "fetch(`http://127.0.0.1:${process.env.TRUNKLINE_HTTP_PORT ?? 7480}/healthz`).then((response) => process.exit(response.ok ? 0 : 1))"]
# Node.js runs as process 1 without a shell or npx, so it receives SIGTERM and SIGHUP.
ENTRYPOINT ["node", "/opt/trunkline/node_modules/trunkline/cli/bin/trunkline.js"]
CMD ["dispatcher", "--config", "/etc/trunkline/trunkline.json"]
