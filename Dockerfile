# docker build -t tidepool .
# docker run --read-only -p 127.0.0.1:5000:5000 -v tidepool:/var/lib/tidepool tidepool

# Only BuildKit sets BUILDPLATFORM. For the legacy builder, "linux" means the host's architecture.
FROM --platform=${BUILDPLATFORM:-linux} golang:1.27-bookworm AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=
ARG TARGETOS
ARG TARGETARCH
# The tag sigstore adds the verification of keyless signatures.
RUN CGO_ENABLED=0 GOOS=$TARGETOS GOARCH=$TARGETARCH \
    go build -tags sigstore -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$VERSION" -o /out/usr/bin/tidepool ./cmd/tidepool
RUN mkdir -p /out/etc/ssl/certs /out/tmp /data && \
    echo 'tidepool:x:65532:65532::/var/lib/tidepool:/sbin/nologin' >/out/etc/passwd && \
    echo 'tidepool:x:65532:' >/out/etc/group && \
    cp /etc/ssl/certs/ca-certificates.crt /out/etc/ssl/certs/ && chmod 1777 /out/tmp

FROM scratch
ARG VERSION=
LABEL org.opencontainers.image.title="tidepool" \
      org.opencontainers.image.description="A pull-through caching registry proxy" \
      org.opencontainers.image.source="https://github.com/tidepool-oci/tidepool" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION"
COPY --from=build /out /
# A new volume inherits the owner of its directory in the image.
COPY --from=build --chown=65532:65532 /data /var/lib/tidepool
USER 65532:65532
# The client listener binds to all addresses, so the published ports decide who can reach it. The admin listener stays on loopback,
# where the health check runs: set TIDEPOOL_METRICS=:5002 for Prometheus. These variables override listen and data in a configuration file.
ENV TIDEPOOL_LISTEN=:5000 \
    TIDEPOOL_DATA=/var/lib/tidepool
VOLUME /var/lib/tidepool
EXPOSE 5000 5001 5002
HEALTHCHECK --interval=30s --timeout=6s --start-period=10s CMD ["/usr/bin/tidepool", "health"]
ENTRYPOINT ["/usr/bin/tidepool"]
CMD ["serve"]
