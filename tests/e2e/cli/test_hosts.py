"""On a host with a restricted OpenSSL or an old kernel, messages name that cause."""
from lib import PROTOFS, check, check_in, need, protofs, run, temporary_dir, write
from s3_fault_server import FaultServer
from s3_lib import clean_environment

# FIPS mode without its provider, so that OpenSSL refuses every algorithm.
FIPS = b"openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n"


def test_fips_mode_is_not_taken_for_a_lack_of_memory():
    with temporary_dir() as top, FaultServer() as s3:
        write(f"{top}/openssl.cnf", FIPS)
        write(f"{top}/pass", b"a long passphrase", mode=0o600)
        env = clean_environment(**s3.environment(), OPENSSL_CONF=f"{top}/openssl.cnf")
        for command in (["init", f"{top}/a", "--cloud", f"file://{top}/bucket", "--encrypt", "--key-file", f"{top}/pass"],
                        ["clone", "s3://bucket/p", f"{top}/b", "--endpoint", s3.endpoint]):
            said = protofs(*command, env=env, ok=1).err
            check("FIPS mode" in said and "memory" not in said, said)


def test_an_old_kernel_mounts_with_a_warning():
    need("setarch")
    with temporary_dir() as mnt:
        said = run(["setarch", "--uname-2.6", PROTOFS, "mount", "mem:", mnt]).err
        protofs("umount", mnt)
    check_in("is older than 5.10", said, "the warning")
