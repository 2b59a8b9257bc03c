# Sourced by .ci/run: installs the tools of the costly tests. A test whose tool is missing is skipped with a reason.
# With CI set, the tests of the pages, CTP and FIX fail instead.
[ -z "${CI:-}" ] || export QAEXCHANGE_PAGES=required  # fail if the web pages cannot be built and tested
[ -z "${CI:-}" ] || [ "$(uname -m)" != x86_64 ] || ! command -v g++ > /dev/null || export QAEXCHANGE_CTP_CLIENTS=required
# Tools for network, disk and clock faults, and a browser.
if [ "$(id -u)" = 0 ] && command -v apt-get > /dev/null; then
    tools="iproute2 nftables openssh-client libwrap0 fuse3 chromium fonts-noto-cjk"
    # shellcheck disable=SC2086
    dpkg --status $tools > /dev/null 2>&1 \
        || { apt-get -qq update && DEBIAN_FRONTEND=noninteractive apt-get -qq install --yes $tools > /dev/null; } \
        || echo "could not install $tools"
fi
.ci/quickfix > /dev/null 2>&1 &
quickfix=$!
# Unpack only the Prometheus, nginx and sshd binaries, because installing the packages would start servers.
take() (
    package="$1" bin="$PWD/.venv/bin"
    shift
    cd "$(mktemp -d)"
    apt-get -qq download "$package" || { apt-get -qq update && apt-get -qq download "$package"; }
    dpkg-deb --extract "$package"_*.deb . && cp "$@" "$bin"
) > /dev/null 2>&1
[ -x .venv/bin/promtool ] || take prometheus usr/bin/prometheus usr/bin/promtool || echo "could not take prometheus"
[ -x .venv/bin/nginx ] || take nginx usr/sbin/nginx || echo "could not take nginx"
[ -x .venv/bin/sshd ] || take openssh-server usr/sbin/sshd || echo "could not take sshd"
# Debian has no Helm, so it comes from conda-forge.
take_helm() {
    micromamba create --yes --quiet --prefix "$PWD/.venv/helm" --override-channels --channel conda-forge kubernetes-helm \
        && ln -sf ../helm/bin/helm .venv/bin/helm
} > /dev/null 2>&1
[ -x .venv/bin/helm ] || command -v helm > /dev/null || take_helm || echo "could not take helm, which needs micromamba"
# openctp-ctp crashes on later Pythons. A symbolic link would make this one a part of the virtual environment.
take_python() {
    micromamba create --yes --quiet --prefix "$PWD/.venv/python3.12" --override-channels --channel conda-forge python=3.12 \
        && printf '#!/bin/sh\nexec "%s" "$@"\n' "$PWD/.venv/python3.12/bin/python3.12" > .venv/bin/python3.12 \
        && chmod +x .venv/bin/python3.12
} > /dev/null 2>&1
[ -x .venv/bin/python3.12 ] || take_python || echo "could not take Python 3.12, which needs micromamba"
wait "$quickfix" && { [ -z "${CI:-}" ] || ! command -v g++ > /dev/null || export QAEXCHANGE_QUICKFIX=required; } \
    || echo "could not take QuickFIX"
