# 'bash deploy/release.sh binary' compiles the static binary with the host's Go; nothing is pulled. The image of a
# release is the same, and is written by deploy/tools/pack.
FROM scratch
COPY --chown=65532:65532 dist/rootfs/ /
USER 65532:65532
VOLUME ["/var/lib/lockstep", "/var/log/lockstep"]
EXPOSE 8200 8300 8400 5696
HEALTHCHECK --interval=5s --timeout=3s --start-period=10s CMD ["/lockstep", "health"]
ENTRYPOINT ["/lockstep"]
CMD ["server", "--config", "/etc/lockstep/config.yaml"]
