# Build from the root of the repository: docker build -f deploy/Dockerfile -t trunkline .
FROM node:26-slim AS build
WORKDIR /build
COPY . .
# To report the commit, add: --build-arg TRUNKLINE_COMMIT=$(git rev-parse --short=12 HEAD)
ARG TRUNKLINE_COMMIT
RUN npm ci --ignore-scripts && npm run build:packages && npm pack --ignore-scripts
WORKDIR /opt/trunkline
RUN npm install --prefix . --ignore-scripts --no-audit --no-fund /build/trunkline-*.tgz

FROM node:26-slim
RUN apt-get update && apt-get install --yes --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/trunkline/node_modules /opt/trunkline/node_modules
COPY deploy/trunkline.json /etc/trunkline/trunkline.json
RUN mkdir -p -m 700 /var/lib/trunkline && chown 1000:1000 /var/lib/trunkline
ENV PATH=/opt/trunkline/node_modules/.bin:$PATH TRUNKLINE_BIND=0.0.0.0
USER 1000:1000
# The dispatcher writes only to this volume and to /tmp, so the rest of the file system can be read-only.
VOLUME /var/lib/trunkline
EXPOSE 7400 7480
# With "http.tls", set TRUNKLINE_HTTP_SCHEME=https. The certificate is not verified, because it does not name 127.0.0.1.
HEALTHCHECK CMD ["node", "-e", "require(process.env.TRUNKLINE_HTTP_SCHEME ?? 'http').get({ host: '127.0.0.1', port: process.env.TRUNKLINE_HTTP_PORT ?? 7480, path: '/healthz', rejectUnauthorized: false }, (response) => process.exit(response.statusCode === 200 ? 0 : 1))"]
# A shutdown can wait 20 seconds for running calls and jobs, but Docker allows 10, so run with --stop-timeout 30.
# tini passes SIGTERM and SIGHUP on, and reaps the orphans that command sources leave.
ENTRYPOINT ["/usr/bin/tini", "--", "node", "/opt/trunkline/node_modules/trunkline/cli/bin/trunkline.js"]
CMD ["dispatcher", "--config", "/etc/trunkline/trunkline.json"]
