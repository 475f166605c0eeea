"""The program of this build would fit into the archive, and the check of ./dev package refuses what would not."""

import os
import platform
import runpy
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

libraries = SimpleNamespace(**runpy.run_path(str(Path(__file__).resolve().parents[2] / "packaging/portable/libraries.py")))


def test_program_fits():
    needs = libraries.needs_of(os.environ["PROTOFS"])
    assert "GLIBC_2.34" in needs.libraries["libc.so.6"] and "curl_easy_init" in needs.symbols
    needs.libraries["libcurl.so.4"] = []  # the archive's program is linked against a stub
    if platform.libc_ver() != ("glibc", "2.36"):
        # Other systems than Debian 12 choose other SONAMEs and symbol versions for the same source.
        known = {soname.split(".")[0]: soname for kind in ("bundled", "system") for soname in libraries.RULES[kind]}
        needs.libraries = {known.get(soname.split(".")[0], soname): [] for soname in needs.libraries}
    assert libraries.excess(needs) == [], "see packaging/portable/libraries.ini"
    assert set(libraries.RULES["bundled"]) <= set(needs.libraries), "a bundled library is unused"


@pytest.mark.parametrize("soname, version", [
    ("libc.so.6", "GLIBC_2.35"), ("libc.so.6", "GLIBC_ABI_DT_RELR"), ("libssl.so.3", "OPENSSL_3.0.3"),
    ("libmount.so.1", "MOUNT_2_38"), ("libcurl.so.4", "CURL_OPENSSL_4"), ("libgnutls.so.30", "GNUTLS_3_4")])
def test_library_is_refused(soname, version):
    assert libraries.excess(libraries.Needs({soname: [version]}, {}, []))


def test_new_function_is_refused():
    assert libraries.excess(libraries.Needs({}, {"curl_easy_header": ""}, [])) == ["curl_easy_header"]


def test_incomplete_installation_is_refused(tmp_path):
    (tmp_path / "bin").mkdir()
    shutil.copy("/bin/true", tmp_path / "bin/protofs")
    faults = "\n".join(libraries.faults_of(tmp_path))
    assert "libfuse3.so.3 is missing" in faults and "wrong library search path" in faults
