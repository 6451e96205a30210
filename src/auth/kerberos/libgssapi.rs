//! Kerberos by the system's own library, which is opened when a configuration asks for it: no
//! program needs it otherwise. Thin wrappers; what is said over a connection is `auth/gssapi.rs`.
#![allow(unsafe_code)]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::ptr::{null, null_mut};
use std::sync::OnceLock;

const LIBRARY: &CStr = c"libgssapi_krb5.so.2";
const NAME: &str = "the system's library libgssapi_krb5.so.2";
const PACKAGES: &str = "libgssapi-krb5-2 (Debian), krb5-libs (Red Hat)";

/// Bits of a status: the rest says nothing of success.
const ERRORS: u32 = 0xffff_0000;
const CONTINUE_NEEDED: u32 = 1;

const INITIATE: c_int = 1;
const ACCEPT: c_int = 2;
/// Both sides prove who they are; what is said later is in order, and nobody else's.
const FLAGS: u32 = 2 | 8 | 32;

/// Kerberos 5 (1.2.840.113554.1.2.2), and below it the kind of name that is a principal.
const KERBEROS: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2];
const PRINCIPAL: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x12, 1, 2, 2, 1];

#[repr(C)]
struct Buffer {
    length: usize,
    value: *mut c_void,
}

#[repr(C)]
struct Oid {
    length: u32,
    elements: *const c_void,
}

#[repr(C)]
struct OidSet {
    count: usize,
    elements: *const Oid,
}

#[repr(C)]
struct KeyValue {
    key: *const c_char,
    value: *const c_char,
}

#[repr(C)]
struct KeyValues {
    count: u32,
    elements: *const KeyValue,
}

/// What the library hides.
type Handle = *mut c_void;

/// The functions that are used, by their names in C.
struct Library {
    gss_acquire_cred_from: unsafe extern "C" fn(
        *mut u32,
        Handle,
        u32,
        *const OidSet,
        c_int,
        *const KeyValues,
        *mut Handle,
        *mut Handle,
        *mut u32,
    ) -> u32,
    gss_release_cred: unsafe extern "C" fn(*mut u32, *mut Handle) -> u32,
    gss_import_name: unsafe extern "C" fn(*mut u32, *const Buffer, *const Oid, *mut Handle) -> u32,
    gss_display_name: unsafe extern "C" fn(*mut u32, Handle, *mut Buffer, *mut Handle) -> u32,
    gss_release_name: unsafe extern "C" fn(*mut u32, *mut Handle) -> u32,
    gss_accept_sec_context: unsafe extern "C" fn(
        *mut u32,
        *mut Handle,
        Handle,
        *const Buffer,
        Handle,
        *mut Handle,
        *mut Handle,
        *mut Buffer,
        *mut u32,
        *mut u32,
        *mut Handle,
    ) -> u32,
    gss_init_sec_context: unsafe extern "C" fn(
        *mut u32,
        Handle,
        *mut Handle,
        Handle,
        *const Oid,
        u32,
        u32,
        Handle,
        *const Buffer,
        *mut Handle,
        *mut Buffer,
        *mut u32,
        *mut u32,
    ) -> u32,
    gss_delete_sec_context: unsafe extern "C" fn(*mut u32, *mut Handle, *mut Buffer) -> u32,
    gss_wrap: unsafe extern "C" fn(
        *mut u32,
        Handle,
        c_int,
        u32,
        *const Buffer,
        *mut c_int,
        *mut Buffer,
    ) -> u32,
    gss_unwrap: unsafe extern "C" fn(
        *mut u32,
        Handle,
        *const Buffer,
        *mut Buffer,
        *mut c_int,
        *mut u32,
    ) -> u32,
    gss_display_status:
        unsafe extern "C" fn(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer) -> u32,
    gss_release_buffer: unsafe extern "C" fn(*mut u32, *mut Buffer) -> u32,
    krb5_init_context: unsafe extern "C" fn(*mut Handle) -> u32,
    krb5_free_context: unsafe extern "C" fn(Handle) -> u32,
    krb5_get_default_realm: unsafe extern "C" fn(Handle, *mut *mut c_char) -> u32,
    krb5_free_default_realm: unsafe extern "C" fn(Handle, *mut c_char) -> u32,
}

impl Library {
    fn open() -> Result<Self, String> {
        // SAFETY: the name ends with a zero byte.
        let library = unsafe { libc::dlopen(LIBRARY.as_ptr(), libc::RTLD_NOW) };
        if library.is_null() {
            return Err(format!("Kerberos needs {NAME} ({}): install {PACKAGES}", last_error()));
        }
        Ok(Self {
            gss_acquire_cred_from: found(library, c"gss_acquire_cred_from")?,
            gss_release_cred: found(library, c"gss_release_cred")?,
            gss_import_name: found(library, c"gss_import_name")?,
            gss_display_name: found(library, c"gss_display_name")?,
            gss_release_name: found(library, c"gss_release_name")?,
            gss_accept_sec_context: found(library, c"gss_accept_sec_context")?,
            gss_init_sec_context: found(library, c"gss_init_sec_context")?,
            gss_delete_sec_context: found(library, c"gss_delete_sec_context")?,
            gss_wrap: found(library, c"gss_wrap")?,
            gss_unwrap: found(library, c"gss_unwrap")?,
            gss_display_status: found(library, c"gss_display_status")?,
            gss_release_buffer: found(library, c"gss_release_buffer")?,
            krb5_init_context: found(library, c"krb5_init_context")?,
            krb5_free_context: found(library, c"krb5_free_context")?,
            krb5_get_default_realm: found(library, c"krb5_get_default_realm")?,
            krb5_free_default_realm: found(library, c"krb5_free_default_realm")?,
        })
    }
}

/// A function of an open library. The type is that of krb5.h, gssapi.h and gssapi_ext.h.
fn found<F: Copy>(library: Handle, name: &CStr) -> Result<F, String> {
    // SAFETY: the name ends with a zero byte.
    let function = unsafe { libc::dlsym(library, name.as_ptr()) };
    if function.is_null() {
        return Err(format!("{NAME} is too old: {}", last_error()));
    }
    assert_eq!(size_of::<F>(), size_of::<Handle>());
    // SAFETY: a pointer to a function is as large as any, and the library stays open.
    Ok(unsafe { std::mem::transmute_copy(&function) })
}

fn last_error() -> String {
    // SAFETY: it is a text, or none.
    let error = unsafe { libc::dlerror().as_ref().map(|error| CStr::from_ptr(error)) };
    error.map_or("without a reason".into(), CStr::to_string_lossy).into_owned()
}

fn library() -> Result<&'static Library, String> {
    static LIBRARY: OnceLock<Result<Library, String>> = OnceLock::new();
    LIBRARY.get_or_init(Library::open).as_ref().map_err(Clone::clone)
}

impl Buffer {
    const EMPTY: Self = Self { length: 0, value: null_mut() };

    /// The library only reads it.
    fn of(bytes: &[u8]) -> Self {
        Self { length: bytes.len(), value: bytes.as_ptr().cast_mut().cast() }
    }
}

impl Oid {
    fn of(bytes: &'static [u8]) -> Self {
        Self { length: bytes.len() as u32, elements: bytes.as_ptr().cast() }
    }
}

impl Library {
    /// Takes over what the library has made.
    fn take(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has filled the buffer, and gets it back.
        unsafe {
            let bytes = std::slice::from_raw_parts(buffer.value.cast(), buffer.length).to_vec();
            (self.gss_release_buffer)(&mut 0, &mut buffer);
            bytes
        }
    }

    /// An error in the library's words: first what kind it is, then what Kerberos has to say.
    fn check(&self, what: &str, status: u32, minor: u32) -> Result<u32, String> {
        if status & ERRORS == 0 {
            return Ok(status);
        }
        let words = [(status, 1), (minor, 2)].map(|(code, kind)| {
            let (mut more, mut text) = (0, Buffer::EMPTY);
            // SAFETY: all that is pointed to is live.
            unsafe {
                (self.gss_display_status)(
                    &mut 0,
                    code,
                    kind,
                    &Oid::of(KERBEROS),
                    &mut more,
                    &mut text,
                );
            }
            String::from_utf8_lossy(&self.take(text)).into_owned()
        });
        Err(format!("{what}: {}", words.join(": ")))
    }

    fn name(&self, principal: &str) -> Result<Name, String> {
        let (mut minor, mut name) = (0, null_mut());
        let kind = Oid::of(PRINCIPAL);
        // SAFETY: as above.
        let status = unsafe {
            (self.gss_import_name)(&mut minor, &Buffer::of(principal.as_bytes()), &kind, &mut name)
        };
        self.check(&format!("the principal {principal}"), status, minor)?;
        Ok(Name(name))
    }
}

/// Has the library read another file than /etc/krb5.conf. Only while there is no other thread.
pub fn use_config(path: &str) {
    // SAFETY: nobody else reads the environment meanwhile.
    unsafe { std::env::set_var("KRB5_CONFIG", path) };
}

/// The realm of principals without one; empty if there is none.
pub fn default_realm() -> String {
    let (Ok(library), mut context, mut realm) = (library(), null_mut(), null_mut()) else {
        return String::new();
    };
    // SAFETY: what one call has made the next ones get, until it is given back.
    unsafe {
        if (library.krb5_init_context)(&mut context) != 0 {
            return String::new();
        }
        let mut text = String::new();
        if (library.krb5_get_default_realm)(context, &mut realm) == 0 {
            text = CStr::from_ptr(realm).to_string_lossy().into_owned();
            (library.krb5_free_default_realm)(context, realm);
        }
        (library.krb5_free_context)(context);
        text
    }
}

struct Name(Handle);

impl Drop for Name {
    fn drop(&mut self) {
        if let Ok(library) = library() {
            // SAFETY: it is the library's, and nobody else has it.
            unsafe { (library.gss_release_name)(&mut 0, &mut self.0) };
        }
    }
}

/// The keys of a principal, for one side of connections.
#[derive(Debug)]
pub struct Credentials(Handle);

// SAFETY: the library locks what it changes in them.
unsafe impl Send for Credentials {}
// SAFETY: the same.
unsafe impl Sync for Credentials {}

impl Credentials {
    /// For connections that are accepted. Without a principal any of the file will do, without a
    /// file it is the system's.
    pub fn to_accept(key_tab: Option<&str>, principal: Option<&str>) -> Result<Self, String> {
        Self::acquire(ACCEPT, principal, &[("keytab", key_tab)])
    }

    /// For connections that are made. They have a ticket, which ends some time: who connects later
    /// needs new ones.
    pub fn to_connect(key_tab: Option<&str>, principal: Option<&str>) -> Result<Self, String> {
        // Without keys there may be tickets of somebody who has logged in to the system.
        let cache = key_tab.map(|_| format!("MEMORY:{}", principal.unwrap_or_default()));
        let store = [("client_keytab", key_tab), ("ccache", cache.as_deref())];
        Self::acquire(INITIATE, principal, &store)
    }

    fn acquire(
        usage: c_int,
        principal: Option<&str>,
        store: &[(&str, Option<&str>)],
    ) -> Result<Self, String> {
        let library = library()?;
        let name = principal.map(|principal| library.name(principal)).transpose()?;
        let given = store.iter().filter_map(|(key, value)| Some((*key, (*value)?)));
        let texts = given.map(|(key, value)| Ok((CString::new(key)?, CString::new(value)?)));
        let texts: Result<Vec<_>, std::ffi::NulError> = texts.collect();
        let texts = texts.map_err(|e| e.to_string())?;
        let elements: Vec<KeyValue> = texts
            .iter()
            .map(|(key, value)| KeyValue { key: key.as_ptr(), value: value.as_ptr() })
            .collect();
        let values = KeyValues { count: elements.len() as u32, elements: elements.as_ptr() };
        let kerberos = Oid::of(KERBEROS);
        let mechanisms = OidSet { count: 1, elements: &kerberos };
        let (mut minor, mut made) = (0, null_mut());
        // SAFETY: all that is pointed to is live until the call is over.
        let status = unsafe {
            (library.gss_acquire_cred_from)(
                &mut minor,
                name.as_ref().map_or(null_mut(), |name| name.0),
                u32::MAX,
                &mechanisms,
                usage,
                if elements.is_empty() { null() } else { &values },
                &mut made,
                null_mut(),
                null_mut(),
            )
        };
        let key_tab = store[0].1.unwrap_or("the system's keytab");
        library.check(&format!("no Kerberos keys in {key_tab}"), status, minor)?;
        Ok(Self(made))
    }
}

impl Drop for Credentials {
    fn drop(&mut self) {
        if let Ok(library) = library() {
            // SAFETY: they are the library's, and nobody else has them.
            unsafe { (library.gss_release_cred)(&mut 0, &mut self.0) };
        }
    }
}

/// One connection's state.
#[derive(Debug)]
pub struct Context {
    context: Handle,
    peer: Option<String>,
}

// SAFETY: only one thread at a time has it.
unsafe impl Send for Context {}

impl Default for Context {
    fn default() -> Self {
        Self { context: null_mut(), peer: None }
    }
}

impl Context {
    /// Takes the token of who connects: ours for it, which may be empty, and whether that is all.
    pub fn accept(&mut self, own: &Credentials, token: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let library = library()?;
        let (mut minor, mut answer, mut name) = (0, Buffer::EMPTY, Name(null_mut()));
        // SAFETY: as above.
        let status = unsafe {
            (library.gss_accept_sec_context)(
                &mut minor,
                &mut self.context,
                own.0,
                &Buffer::of(token),
                null_mut(),
                &mut name.0,
                null_mut(),
                &mut answer,
                null_mut(),
                null_mut(),
                null_mut(),
            )
        };
        let answer = library.take(answer);
        let status = library.check("no login by Kerberos", status, minor)?;
        let is_all = status & CONTINUE_NEEDED == 0;
        if is_all {
            let (mut minor, mut text) = (0, Buffer::EMPTY);
            // SAFETY: as above.
            let status =
                unsafe { (library.gss_display_name)(&mut minor, name.0, &mut text, null_mut()) };
            let text = library.take(text);
            library.check("the client's principal", status, minor)?;
            self.peer = Some(String::from_utf8_lossy(&text).into_owned());
        }
        Ok((answer, is_all))
    }

    /// The same for who connects, to a principal.
    pub fn connect(
        &mut self,
        own: &Credentials,
        to: &str,
        token: &[u8],
    ) -> Result<(Vec<u8>, bool), String> {
        let library = library()?;
        let name = library.name(to)?;
        let (mut minor, mut answer) = (0, Buffer::EMPTY);
        // SAFETY: as above.
        let status = unsafe {
            (library.gss_init_sec_context)(
                &mut minor,
                own.0,
                &mut self.context,
                name.0,
                &Oid::of(KERBEROS),
                FLAGS,
                0,
                null_mut(),
                &Buffer::of(token),
                null_mut(),
                &mut answer,
                null_mut(),
                null_mut(),
            )
        };
        let answer = library.take(answer);
        let status = library.check(&format!("no ticket for {to}"), status, minor)?;
        Ok((answer, status & CONTINUE_NEEDED == 0))
    }

    /// Who has connected, once that is known.
    pub fn peer(&self) -> Option<&str> {
        self.peer.as_deref()
    }

    /// Seals a message, so that it can be nobody else's.
    pub fn wrap(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        let library = library()?;
        let (mut minor, mut sealed) = (0, Buffer::EMPTY);
        // SAFETY: as above.
        let status = unsafe {
            let message = Buffer::of(message);
            (library.gss_wrap)(&mut minor, self.context, 0, 0, &message, null_mut(), &mut sealed)
        };
        let sealed = library.take(sealed);
        library.check("a message cannot be sealed", status, minor)?;
        Ok(sealed)
    }

    pub fn unwrap(&self, sealed: &[u8]) -> Result<Vec<u8>, String> {
        let library = library()?;
        let (mut minor, mut message) = (0, Buffer::EMPTY);
        // SAFETY: as above.
        let status = unsafe {
            let sealed = Buffer::of(sealed);
            (library.gss_unwrap)(
                &mut minor,
                self.context,
                &sealed,
                &mut message,
                null_mut(),
                null_mut(),
            )
        };
        let message = library.take(message);
        library.check("a message of somebody else", status, minor)?;
        Ok(message)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if let Ok(library) = library()
            && !self.context.is_null()
        {
            // SAFETY: it is the library's, and nobody else has it.
            unsafe { (library.gss_delete_sec_context)(&mut 0, &mut self.context, null_mut()) };
        }
    }
}
