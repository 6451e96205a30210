/*
 * Apache's C client can open a session with TLS or with SASL, but no public function takes both.
 * This file is compiled in place of its zookeeper.c, and adds such a function.
 */
#include "zookeeper.c"

/*
 * As zookeeper_init_ssl, whose `files` are "CA,CERTIFICATE,KEY,KEY_PASSWORD". If they are followed
 * by ",USER,PASSWORD_FILE", the client also authenticates with DIGEST-MD5.
 */
zhandle_t *zookeeper_init_secure(const char *host, const char *files, watcher_fn watcher,
        int timeout, const clientid_t *id, void *context, int flags)
{
    /* The handle keeps pointers into both copies. */
    char *rest = strdup(files);
    zcert_t tls = {.certstr = strdup(files)};
    tls.ca = strsep(&rest, ",");
    tls.cert = strsep(&rest, ",");
    tls.key = strsep(&rest, ",");
    tls.passwd = strsep(&rest, ",");
    const char *user = strsep(&rest, ",");
    if (!user)
        return zookeeper_init_ssl(host, files, watcher, timeout, id, context, flags);
    if (sasl_client_init(NULL) != SASL_OK) {
        errno = ENOTSUP;
        return NULL;
    }
    zoo_sasl_params_t sasl = {
        .service = "zookeeper",
        .host = "zk-sasl-md5",
        .mechlist = "DIGEST-MD5",
        .callbacks = zoo_sasl_make_basic_callbacks(user, NULL, rest),
    };
    return zookeeper_init_internal(host, watcher, timeout, id, context, flags, NULL, &tls, &sasl);
}
