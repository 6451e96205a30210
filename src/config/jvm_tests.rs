//! Settings that reach a JVM in other ways than `zoo.cfg`: each is applied or prevents startup.
//! `tests/interop/operations/test_jvm.py` compares the syntax with a real JVM.

use std::io;
use std::path::Path;

use super::*;

const TLS: &str = "secureClientPort=2281\n";
const QUORUM_TLS: &str =
    "sslQuorum=true\ninitLimit=5\nsyncLimit=2\nserver.1=a:1:2\nserver.2=b:1:2\n";
const SECURITY: &str = "-Djava.security.properties=/security";
const BOB: &str = "Server { D required user_bob=b; };";

fn load(lines: &str, flags: &str, files: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let cfg = format!("dataDir=/d\n{lines}");
    let read = |path: &Path| {
        let mut all = files.iter().copied().chain([("/zoo.cfg", &*cfg), ("/d/myid", "1")]);
        let found = all.find(|(name, _)| Path::new(name) == path);
        found.map(|(_, text)| text.into()).ok_or(io::ErrorKind::NotFound.into())
    };
    let variable = |name: &str| if name == "JVMFLAGS" { flags.into() } else { String::new() };
    let (words, errors) = load::options_in(&["/zoo.cfg".into()], &["JVMFLAGS"], &variable);
    assert!(errors.is_empty(), "{errors:?}");
    load::config_read_by(&words, &read)
}

#[track_caller]
fn assert_refused(result: Result<Config, ConfigError>, expected: &str) {
    let error = result.map(drop).expect_err(expected).to_string();
    assert!(error.contains(expected), "{error}");
}

#[track_caller]
fn assert_warns(result: Result<Config, ConfigError>, expected: &str) {
    let notes = result.unwrap().notes;
    let matches = |note: &Note| note.severity == Severity::Warning && note.text.contains(expected);
    assert!(notes.iter().any(matches), "{expected}: {notes:?}");
}

#[test]
fn custom_tls_classes_are_rejected_only_if_tls_would_use_them() {
    for (uses, other, line) in [
        (TLS, QUORUM_TLS, "ssl.authProvider=custom"),
        ("client.portUnification=true\n", "", "ssl.authProvider=custom"),
        (TLS, QUORUM_TLS, "authProvider.x509=com.example.Provider"),
        (TLS, "", "authProvider.1=com.example.StrictX509Provider"),
        (TLS, QUORUM_TLS, "ssl.context.supplier.class=com.example.Supplier"),
        (QUORUM_TLS, TLS, "ssl.quorum.context.supplier.class=com.example.Supplier"),
    ] {
        let expected = format!("Unsupported security setting {line}. ");
        assert_refused(load(&format!("{uses}{line}"), "", &[]), &expected);
        assert_refused(load(uses, &format!("-Dzookeeper.{line}"), &[]), &expected);
        load(&format!("{other}{line}"), "", &[]).unwrap();
    }
    let standard = "ssl.authProvider=x509\n\
                    authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider";
    load(&format!("{TLS}{standard}"), "", &[]).unwrap();
}

#[test]
fn jsse_restrictions_need_their_zookeeper_equivalent() {
    for (flag, equivalent) in [
        ("jdk.tls.server.protocols=TLSv1.3", Some("ssl.enabledProtocols=TLSv1.3")),
        ("jdk.tls.server.cipherSuites=TLS_AES_256_GCM_SHA384", Some("ssl.ciphersuites=X")),
        ("jdk.tls.namedGroups=secp384r1", None),
        ("jdk.tls.server.SignatureSchemes=ed25519", None),
    ] {
        let define = format!("-D{flag}");
        assert_refused(load(TLS, &define, &[]), flag);
        assert_refused(load(QUORUM_TLS, &define, &[]), flag);
        load("", &define, &[]).unwrap();
        if let Some(line) = equivalent {
            load(&format!("{TLS}{line}"), &define, &[]).unwrap();
        }
    }
    load(TLS, "-Djdk.tls.client.protocols=TLSv1.2 -Djava.security.manager=allow", &[]).unwrap();
    let outgoing = "-Djdk.tls.client.protocols=TLSv1.3";
    load(TLS, outgoing, &[]).unwrap();
    assert_refused(load(QUORUM_TLS, outgoing, &[]), &outgoing[2..]);
    load(TLS, "-Djdk.tls.namedGroups=x25519,secp256r1,secp384r1,secp521r1,x448", &[]).unwrap();
    assert_refused(load("", "-Djava.security.manager", &[]), "java.security.manager");
}

#[test]
fn unmet_security_properties_prevent_startup() {
    let with = |lines: &str, text: &str| load(lines, SECURITY, &[("/security", text)]);
    let jdk = "jdk.tls.disabledAlgorithms=SSLv3, TLSv1, TLSv1.1, DTLSv1.0, RC4, DES, \\\n \
               MD5withRSA, DH keySize < 1024, EC keySize < 224, 3DES_EDE_CBC, anon, NULL, ECDH\n\
               jdk.certpath.disabledAlgorithms=MD2, SHA1 jdkCA & usage TLSServer, \
               RSA keySize < 2048\nnetworkaddress.cache.ttl=5";
    assert_eq!(with(TLS, jdk).unwrap().notes, []);
    for line in [
        "jdk.tls.disabledAlgorithms=TLSv1.2",
        "jdk.tls.disabledAlgorithms=CHACHA20_POLY1305",
        "jdk.certpath.disabledAlgorithms=RSA keySize < 3072",
    ] {
        assert_refused(with(TLS, line), line);
        assert_refused(with("admin.forceHttps=true", line), line);
        with("", line).unwrap();
    }
    with(&format!("{TLS}ssl.protocol=TLSv1.3"), "jdk.tls.disabledAlgorithms=TLSv1.2").unwrap();
    let responder = "ocsp.responderURL=http://ocsp.example";
    assert_refused(with(&format!("{TLS}ssl.ocsp=true"), responder), responder);
    for line in ["login.configuration.provider=com.example.Config", "include=/more"] {
        assert_refused(with("", line), line);
    }
    assert_warns(load("", SECURITY, &[]), "Ignoring a JVM configuration file");
    assert_refused(load("", "-Djava.security.properties==https://a/b", &[]), "Unsupported URL");
}

#[test]
fn a_disabled_sasl_mechanism_is_rejected() {
    let flags = format!("{SECURITY} -Djava.security.auth.login.config=/jaas");
    let with = |text| load("", &flags, &[("/jaas", BOB), ("/security", text)]);
    assert_refused(with("jdk.sasl.disabledMechanisms=PLAIN, DIGEST-MD5"), "uses DIGEST-MD5");
    assert!(with("jdk.sasl.disabledMechanisms=PLAIN, GSSAPI").unwrap().sasl_users.is_some());
}

#[test]
fn jaas_files_are_found_where_java_looks() {
    let files = [
        ("/a b/jaas", BOB),
        ("/jaas", BOB),
        ("/client", "Client { D required; };"),
        ("/home/.java.login.config", BOB),
        ("/broken/.java.login.config", "Server {"),
        ("/security", "login.config.url.1=file:${dir}jaas"),
    ];
    let named = |location: &str| format!("-Djava.security.auth.login.config={location} -Ddir=/ ");
    for (flags, has_users) in [
        (named("=/jaas"), true),
        (named("file:///jaas"), true),
        (named("file://localhost/a%20b/jaas"), true),
        (named("${dir}jaas"), true),
        (named("/client") + SECURITY, true),
        (named("=/client") + SECURITY, false),
        ("-Duser.home=/home".to_owned(), true),
        ("-Duser.home=/broken".to_owned(), false),
        (named("/client") + "-Duser.home=/home", false),
    ] {
        assert_eq!(load("", &flags, &files).unwrap().sasl_users.is_some(), has_users, "{flags}");
    }
    assert_refused(load("", &(named("/jaas") + SECURITY), &files), "Server, also defined in /jaas");
    assert_refused(
        load("", &named("${nowhere}/jaas"), &files),
        "Undefined system property nowhere",
    );
    assert_refused(load("", &named("/nowhere"), &files), "Error processing /nowhere");
}

#[test]
fn settings_without_effect_are_warnings() {
    for row in table::all().filter(|row| row.why_no_effect().is_some()) {
        let (name, value) = (row.name, (row.show)(&Config::defaults()));
        let flag = format!("-D{name}={value}");
        let loaded = load(&format!("{name}={value}"), &flag, &[]);
        assert_warns(loaded, &format!("Setting has no effect: {name}; "));
    }
    assert_warns(load("requireClientAuthScheme=sasl", "", &[]), "sessionRequireClientSASLAuth");
    assert_warns(load("multiRead.maxOps=many", "", &[]), "multiRead.maxOps=many: invalid value");
}

#[test]
fn the_jvms_revocation_settings_are_refused_for_each_port_that_lacks_ours() {
    let check = "-Dcom.sun.net.ssl.checkRevocation=true";
    let both = format!("{TLS}{QUORUM_TLS}");
    assert_refused(load(&format!("{both}ssl.quorum.crl=true"), check, &[]), "Set ssl.crl=true");
    assert_refused(load(&format!("{both}ssl.crl=true"), check, &[]), "Set ssl.quorum.crl=true");
    assert_refused(load(TLS, SECURITY, &[("/security", "ocsp.enable=true")]), "Set ssl.ocsp=true");
    for line in ["ssl.crl=true", "ssl.crl=false", "ssl.ocsp=true"] {
        load(&format!("{TLS}{line}"), check, &[]).unwrap();
    }
}

#[test]
fn an_invalid_value_is_an_error_only_if_its_feature_is_in_use() {
    let prometheus = "metricsProvider.className=\
                      org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";
    for (uses, line) in [(prometheus, "metricsProvider.httpPort="), (QUORUM_TLS, "syncLimit=-1")] {
        assert_warns(load(line, "", &[]), line);
        assert_refused(load(&format!("{uses}{line}"), "", &[]), line);
    }
    assert_refused(load("syncLimit=x", "", &[]), "syncLimit=x");
    let sasl = "quorum.auth.enableSasl=true";
    load(sasl, "", &[]).unwrap();
    assert_refused(load(&format!("{QUORUM_TLS}{sasl}"), "", &[]), "JAAS file");
    let port = |lines| load(lines, "", &[]).unwrap().secure_client_address.map(|it| it.port);
    assert_eq!(port("secureClientPort=0"), None);
    assert_eq!(port("secureClientPort=0\nssl.keyStore.location=/k"), Some(0));
}

#[test]
fn only_the_names_of_ignored_jvm_options_are_logged() {
    let notes = |flags| -> Vec<String> {
        load("", flags, &[]).unwrap().notes.into_iter().map(|note| note.text).collect()
    };
    let flags = "-Xmx1g -javaagent:/agent.jar=password=secret -agentlib:secret -XX:+UseG1GC \
                 -XX:OnError=secret --add-opens=secret -cp secret -Xbootclasspath/a:secret";
    let names = "-Xmx1g -javaagent -agentlib -XX:+UseG1GC -XX:OnError --add-opens -cp \
                 -Xbootclasspath";
    let agents = "JVM agents are not loaded. Replace a JMX exporter with Prometheus metrics";
    assert_eq!(notes(flags), [agents, &format!("Ignoring JVM options: {names}")]);
}

#[test]
fn a_mistyped_security_switch_prevents_startup_and_its_remedy_works() {
    for (line, remedy) in [
        ("enforce.auth.enabled=true # note", "enforce.auth.enabled=true"),
        ("enforce.auth.enabled=\"true\"", "enforce.auth.enabled=true"),
        ("enforce.auth.enable=true", "enforce.auth.enabled=true"),
        ("sessionRequireClientSASLAuth=yes", "sessionRequireClientSASLAuth=true"),
        ("zookeeper.sessionRequireClientSASLAuth=true", "sessionRequireClientSASLAuth=true"),
        ("audit.enable=${AUDIT}", "audit.enable=true"),
        ("digest.enabled=1", "digest.enabled=true"),
        ("admin.forceHttps=ture", "admin.forceHttps=true"),
        ("admin.needClientAuth=on", "admin.needClientAuth=true"),
        ("admin.enableServer=no", "admin.enableServer=false"),
        ("admin.snapshot.enable=false", "admin.snapshot.enabled=false"),
        ("zookeeper.admin.serverAddress=127.0.0.1", "admin.serverAddress=127.0.0.1"),
    ] {
        assert_refused(load(line, "", &[]), &format!("/zoo.cfg:2: {line}: Mistyped security"));
        assert_refused(load(line, "", &[]), &format!("put exactly {remedy} on"));
        load(&format!("{line}\n{remedy}"), "", &[]).unwrap();
    }
    assert_refused(load("", "-Denforce.auth.enabled=true", &[]), "needs the prefix");
    assert_refused(load("", "-Dzookeeper.enforce.auth.enabled=yes", &[]), "Mistyped security");
    for key in ["crl", "ocsp", "hostnameVerification", "clientHostnameVerification"] {
        for family in [TlsFamily::Clients, TlsFamily::Servers] {
            let with = |value| load(&format!("{}{key}={value}", family.prefix()), "", &[]).unwrap();
            let error = with("true # note").tls_settings(family).unwrap_err().to_string();
            assert!(error.contains("Mistyped security"), "{error}");
            with("false # note").tls_settings(family).unwrap();
        }
    }
}

#[test]
fn a_mistyped_name_prevents_startup_only_if_its_port_is_open() {
    const PROMETHEUS: &str = "metricsProvider.className=\
        org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";
    let metrics_https = format!("{PROMETHEUS}metricsProvider.httpsPort=7443\n");
    for (port, line, remedy) in [
        (TLS, "ssl.CRL=true", "ssl.crl=true"),
        (TLS, "zookeeper.ssl.crl=true", "ssl.crl=true"),
        (TLS, "ssl.oscp=true", "ssl.ocsp=true"),
        (TLS, "ssl.clientHostNameVerification=true", "ssl.clientHostnameVerification=true"),
        (TLS, "ssl.server.truststore.location=/ca", "ssl.server.trustStore.location=/ca"),
        (QUORUM_TLS, "ssl.quorum.CRL=true", "ssl.quorum.crl=true"),
        ("admin.forceHttps=true\n", "ssl.quorum.CRL=true", "ssl.quorum.crl=true"),
        (&metrics_https, "metricsProvider.ssl.CRL=true", "metricsProvider.ssl.crl=true"),
        (PROMETHEUS, "metricsProvider.httphost=::1", "metricsProvider.httpHost=::1"),
        ("clientPort=2181\n", "clientPortAdress=::1", "clientPortAddress=::1"),
    ] {
        let refused = load(&format!("{port}{line}"), "", &[]);
        let number = 2 + port.lines().count();
        assert_refused(refused.clone(), &format!("/zoo.cfg:{number}: {line}: Mistyped security"));
        assert_refused(refused, &format!("put exactly {remedy} on"));
        load(&format!("{port}{line}\n{remedy}"), "", &[]).unwrap();
        load(line, "", &[]).unwrap();
    }
    assert_refused(load(TLS, "-Dssl.crl=true", &[]), "command line: ssl.crl=true: Misplaced");
}

#[test]
fn a_system_property_does_not_excuse_a_mistyped_name_in_the_file() {
    let line = "ssl.quorum.clientHostNameVerification=true";
    let remedy = "ssl.quorum.clientHostnameVerification=true";
    let with = |lines: &str, value: bool| {
        let flag = format!("-Dzookeeper.ssl.quorum.clientHostnameVerification={value}");
        load(&format!("{QUORUM_TLS}{lines}"), &flag, &[])
    };
    assert_refused(with(line, false), &format!("{line}: Mistyped security"));
    with(&format!("{line}\n{remedy}"), false).unwrap();
    with(line, true).unwrap();
    with("", false).unwrap();
}

#[test]
fn the_remedy_for_a_switch_that_all_members_need_is_a_procedure_of_the_manual() {
    let members = QUORUM_TLS.strip_prefix("sslQuorum=true").unwrap();
    for (name, procedure) in [
        ("sslQuorum", "tls.md#enable-tls-without-downtime"),
        ("quorum.auth.enableSasl", "sasl.md#quorum-authentication"),
        ("quorum.auth.learnerRequireSasl", "sasl.md#quorum-authentication"),
        ("quorum.auth.serverRequireSasl", "sasl.md#quorum-authentication"),
    ] {
        let error = load(members, &format!("-Dzookeeper.{name}=true"), &[]).unwrap_err();
        let error = error.to_string();
        assert!(error.contains("has been off so far") && error.contains(procedure), "{error}");
        assert!(!error.contains("put exactly"), "{error}");
        assert!(error.contains("Misplaced security setting: it belongs in zoo.cfg"), "{error}");
    }
}

#[test]
fn false_in_any_case_disables_the_admin_server() {
    for word in ["false", "False", "FALSE"] {
        let config = load(&format!("admin.enableServer={word}"), "", &[]).unwrap();
        assert!(!config.admin_enable_server && config.notes.is_empty(), "{:?}", config.notes);
    }
}

#[test]
fn a_switch_that_is_meant_as_off_or_protects_nothing_does_not() {
    for lines in [
        "enforce.auth.enabled=false # until May",
        "enforce.auth.enabled=No",
        "enforce.auth.enabled=",
        "enforce.auth.enable=false",
        "enforce.auth.enable=true\nenforce.auth.enabled=false",
        "admin.enableServer=yes",
        "admin.enableServer=false\nadmin.forceHttps=yes",
        "sslquorum=true",
        "zookeeper.admin.serverAddress=0.0.0.0",
        "clientPort=2181\nclientportAddress=",
        "secureClientPort=2281\nssl.CRL=False",
        "secureClientPort=2281\nssl.CRL=true\nssl.ocsp=true",
        "secureClientPort=2281\nzookeeper.ssl.hostnameVerification=true",
        "secureClientPort=2281\nssl.enabled.protocols=TLSv1.2\nzookeeper.ssl.crl.enable=false",
        "clientTcpKeepAlive=true # note",
    ] {
        load(lines, "", &[]).unwrap();
    }
}

#[test]
fn a_word_that_is_no_jvm_option_is_an_error() {
    let errors = |flags: &str| {
        let variable = |name: &str| if name == "JVMFLAGS" { flags.into() } else { String::new() };
        let (_, errors) = load::options_in(&[], &["JVMFLAGS"], &variable);
        Vec::from_iter(errors.iter().map(ToString::to_string)).join("\n")
    };
    for flags in [
        "\"-Da=secret -Xmx1g\"",
        "- Da=secret",
        "-D a=secret",
        "-da=b -dzookeeper.a=secret",
        "--Da=secret",
        "\u{2013}Da=secret",
        "-Xmx1g-Da=secret",
        "-Xmx1g\u{a0}-Da=secret",
        "-Xint-Da=secret",
        "-XX:+UseG1GC-Da=secret",
        "-Da=b-Dzookeeper.a=secret",
        "-Da='top secret'",
        "'-Da=top secret'",
        "-cp -Da=secret",
        "# -Da=secret",
    ] {
        let errors = errors(flags);
        assert!(errors.contains("is not an option"), "{flags}");
        assert!(!errors.contains("secret"), "{errors}");
    }
    let valid = "-server -Xmx1g -Xss256K -Xmixed -XX:+UseG1GC -XX:MaxRAMPercentage=75.0 -Da \
                 -Xlog:gc*:file=/a-D.log:time -verbose:gc --add-opens a/b=ALL-UNNAMED -cp /a:/b \
                 -ea:a... --add-exports=a/b=c -javaagent:/a.jar=7000:/b.yml -name zookeeper -loggc";
    assert_eq!(errors(valid), "");
}

#[test]
fn a_stray_word_is_located_by_an_option_of_its_own_source() {
    for (flags, expected) in [
        ("-Xmx1g -XX:OnError=\"kill -9\"", "JVMFLAGS: a word after -XX:OnError is not"),
        ("-Da=b stray", "JVMFLAGS: a word after -Da is not"),
        ("-Xmx1g stray", "JVMFLAGS: 'stray' is not"),
    ] {
        let variable = |name: &str| if name == "JVMFLAGS" { flags.into() } else { String::new() };
        let of_script = ["-Dzookeeper.log.file=f".into()];
        let (_, errors) = load::options_in(&of_script, &["JVMFLAGS"], &variable);
        assert!(errors[0].to_string().contains(expected), "{}", errors[0]);
    }
}
