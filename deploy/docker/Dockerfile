# Builds the image from a checkout, without Go on the host. Run make image, or (also with podman and buildah):
#   docker build -f deploy/docker/Dockerfile -t saltpeter .
# The nodes need nothing from the base image. Its shell is there for `launcher: local` and for operators.
FROM --platform=$BUILDPLATFORM docker.io/library/golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=devel TARGETARCH
RUN GOARCH=$TARGETARCH CGO_ENABLED=0 go build -trimpath -buildvcs=false \
    -ldflags "-s -w -X github.com/syscollective/saltpeter/internal/buildinfo.version=$VERSION" -o /out/ ./cmd/...

FROM docker.io/library/busybox:stable-musl
COPY --from=build /out/ /usr/bin/
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY LICENSE /usr/share/doc/saltpeter/
EXPOSE 8888 8889 8890 8891 8891/udp
VOLUME /var/lib/saltpeter
ENTRYPOINT ["/usr/bin/saltpeter"]
