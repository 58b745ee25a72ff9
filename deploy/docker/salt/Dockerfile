# One image for a Salt master with a Saltpeter node, and for minions. Its argument selects the role.
#   docker build -f deploy/docker/salt/Dockerfile -t saltpeter-salt .
FROM --platform=$BUILDPLATFORM docker.io/library/golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG TARGETARCH
RUN GOARCH=$TARGETARCH CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags "-s -w" -o /out/ ./cmd/...

FROM docker.io/library/python:3.11-slim-bookworm
ARG SALT=3008.7
COPY integration/salt/install.py /tmp/
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev && rm -rf /var/lib/apt/lists/* \
    && python -c "import sys; sys.path.append('/tmp'); import install; install.install('$SALT')"
ENV PATH=/root/.cache/saltpeter/salt/$SALT/bin:$PATH
COPY --from=build /out/ /usr/bin/
COPY deploy/docker/salt/start /start
ENTRYPOINT ["/start"]
