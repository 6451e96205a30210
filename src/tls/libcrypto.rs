//! Safe wrappers for the parts of AWS-LC that `aws-lc-rs` does not expose: certification path
//! validation (RFC 5280) and the ciphers of keystores.
#![allow(unsafe_code)]

use std::ffi::{CStr, c_int, c_long, c_uint, c_ulong};
use std::fmt;
use std::ptr::{self, NonNull};

use aws_lc_sys as sys;

/// An object that the library has allocated, and the function that frees it.
#[derive(Debug)]
struct Owned<T>(NonNull<T>, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    fn new(object: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(object).map(|object| Self(object, free))
    }

    fn get(&self) -> *mut T {
        self.0.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: this is the only owner. Clearing the thread's error queue keeps it from growing.
        unsafe {
            (self.1)(self.get());
            sys::ERR_clear_error();
        }
    }
}

/// A parsed certificate.
#[derive(Debug)]
pub(super) struct X509(Owned<sys::X509>);

// SAFETY: it is never modified. The library locks its caches and counts references atomically.
unsafe impl Send for X509 {}
unsafe impl Sync for X509 {}

impl X509 {
    pub fn parse(der: &[u8]) -> Option<Self> {
        aws_lc_rs::init();
        let length = c_long::try_from(der.len()).ok()?;
        // SAFETY: the library reads `length` bytes and copies them.
        let parsed = unsafe { sys::d2i_X509(ptr::null_mut(), &mut der.as_ptr(), length) };
        Owned::new(parsed, sys::X509_free).map(Self)
    }

    /// Whether the issuer name of this certificate is the subject of `other`.
    pub fn names_issuer(&self, other: &Self) -> bool {
        // SAFETY: both names live as long as their certificates.
        unsafe {
            let subject = sys::X509_get_subject_name(other.0.get());
            sys::X509_NAME_cmp(sys::X509_get_issuer_name(self.0.get()), subject) == 0
        }
    }

    /// Whether `issuer` is a CA and has signed this certificate.
    pub fn is_issued_by(&self, issuer: &Self) -> bool {
        // SAFETY: the key lives as long as its certificate.
        unsafe {
            let key = sys::X509_get0_pubkey(issuer.0.get());
            sys::X509_check_ca(issuer.0.get()) == 1
                && sys::X509_check_issued(issuer.0.get(), self.0.get()) == sys::X509_V_OK
                && !key.is_null()
                && sys::X509_verify(self.0.get(), key) == 1
        }
    }
}

/// Why path validation has failed: one of the library's `X509_V_ERR_*` codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PathError(c_int);

impl PathError {
    pub const UNKNOWN_ISSUER: Self = Self(sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY);
    pub const SELF_SIGNED: Self = Self(sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT);
    pub const NAME_NOT_PERMITTED: Self = Self(sys::X509_V_ERR_PERMITTED_VIOLATION);
    pub const TOO_LONG: Self = Self(sys::X509_V_ERR_PATH_LENGTH_EXCEEDED);
    const OUT_OF_MEMORY: Self = Self(sys::X509_V_ERR_OUT_OF_MEM);
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // SAFETY: every code has a static string.
        let text = unsafe { CStr::from_ptr(sys::X509_verify_cert_error_string(self.0.into())) };
        f.write_str(&text.to_string_lossy())
    }
}

/// A list that borrows the certificates, which must outlive it.
fn stack(certificates: &[&X509]) -> Option<Owned<sys::OPENSSL_STACK>> {
    // SAFETY: the list only stores the pointers.
    unsafe {
        let stack = Owned::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free)?;
        let push = |one: &&X509| sys::OPENSSL_sk_push(stack.get(), one.0.get().cast()) != 0;
        certificates.iter().all(push).then_some(stack)
    }
}

/// Validates a path from `leaf` to `anchor` at `now`, in seconds since 1970. Returns the
/// intermediates on that path, beginning with the leaf's issuer.
pub(super) fn validate_path<'a>(
    leaf: &X509,
    intermediates: &[&'a X509],
    anchor: &X509,
    now: i64,
) -> Result<Vec<&'a X509>, PathError> {
    const FLAGS: c_int = sys::X509_V_FLAG_PARTIAL_CHAIN
        | sys::X509_V_FLAG_TRUSTED_FIRST
        | sys::X509_V_FLAG_CB_ISSUER_CHECK
        | sys::X509_V_FLAG_POLICY_CHECK;
    let no_memory = PathError::OUT_OF_MEMORY;
    let untrusted = stack(intermediates).ok_or(no_memory)?;
    let trusted = stack(&[anchor]).ok_or(no_memory)?;
    // SAFETY: the context is declared last, so everything that it points to outlives it.
    unsafe {
        let store = Owned::new(sys::X509_STORE_new(), sys::X509_STORE_free).ok_or(no_memory)?;
        let context = Owned::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free);
        let context = context.ok_or(no_memory)?;
        let ctx = context.get();
        if sys::X509_STORE_CTX_init(ctx, store.get(), leaf.0.get(), untrusted.get().cast()) != 1 {
            return Err(no_memory);
        }
        // Without an initial policy the library fails every path that requires one.
        let parameters = sys::X509_STORE_CTX_get0_param(ctx);
        let any_policy = sys::OBJ_nid2obj(sys::NID_any_policy);
        if sys::X509_VERIFY_PARAM_add0_policy(parameters, any_policy) != 1 {
            return Err(no_memory);
        }
        // `name_constraints.rs` has Java's rule for common names.
        let never = sys::X509_CHECK_FLAG_NEVER_CHECK_SUBJECT as c_uint;
        sys::X509_VERIFY_PARAM_set_hostflags(parameters, never);
        sys::X509_STORE_CTX_set0_trusted_stack(ctx, trusted.get().cast());
        sys::X509_STORE_CTX_set_flags(ctx, FLAGS as c_ulong);
        sys::X509_STORE_CTX_set_time_posix(ctx, 0, now);
        sys::X509_STORE_CTX_set_verify_cb(ctx, Some(verify_callback));
        if sys::X509_verify_cert(ctx) != 1 {
            return Err(PathError(sys::X509_STORE_CTX_get_error(ctx)));
        }
        let path = items(sys::X509_STORE_CTX_get0_chain(ctx)).skip(1);
        let borrowed = |item| intermediates.iter().copied().find(|one| one.0.get() == item);
        Ok(path.filter_map(borrowed).collect())
    }
}

/// # Safety
///
/// `list` must stay valid while the iterator is used.
unsafe fn items(list: *mut sys::stack_st_X509) -> impl ExactSizeIterator<Item = *mut sys::X509> {
    // SAFETY: the indexes are within the list.
    unsafe {
        let indexes = 0..sys::OPENSSL_sk_num(list.cast());
        indexes.map(move |index| sys::OPENSSL_sk_value(list.cast(), index).cast())
    }
}

/// Overrides two kinds of error that RFC 5280 and Java do not know. Neither skips a signature.
unsafe extern "C" fn verify_callback(ok: c_int, ctx: *mut sys::X509_STORE_CTX) -> c_int {
    // SAFETY: the library passes the context that it is validating.
    let is_tolerated = unsafe {
        match sys::X509_STORE_CTX_get_error(ctx) {
            // The anchor is not part of the path. These checks run once the path ends in it.
            sys::X509_V_ERR_CERT_HAS_EXPIRED
            | sys::X509_V_ERR_CERT_NOT_YET_VALID
            | sys::X509_V_ERR_PATH_LENGTH_EXCEEDED
            | sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION => {
                let depth = sys::X509_STORE_CTX_get_error_depth(ctx) as usize;
                depth > 0 && depth + 1 == items(sys::X509_STORE_CTX_get0_chain(ctx)).len()
            }
            // A renewed intermediate keeps its name and key, but not always its identifiers.
            sys::X509_V_ERR_AKID_SKID_MISMATCH | sys::X509_V_ERR_AKID_ISSUER_SERIAL_MISMATCH => {
                let issuer = sys::X509_STORE_CTX_get0_current_issuer(ctx);
                items(sys::X509_STORE_CTX_get0_untrusted(ctx)).any(|one| one == issuer)
            }
            _ => false,
        }
    };
    c_int::from(ok == 1 || is_tolerated)
}

/// A cipher in CBC mode with PKCS#7 padding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cipher {
    Aes128,
    Aes192,
    Aes256,
    TripleDes,
    Rc2With40Bits,
    Rc2With128Bits,
}

impl Cipher {
    fn get(self) -> *const sys::EVP_CIPHER {
        // SAFETY: these return static descriptions.
        unsafe {
            match self {
                Self::Aes128 => sys::EVP_aes_128_cbc(),
                Self::Aes192 => sys::EVP_aes_192_cbc(),
                Self::Aes256 => sys::EVP_aes_256_cbc(),
                Self::TripleDes => sys::EVP_des_ede3_cbc(),
                Self::Rc2With40Bits => sys::EVP_rc2_40_cbc(),
                Self::Rc2With128Bits => sys::EVP_rc2_cbc(),
            }
        }
    }

    pub fn key_len(self) -> usize {
        // SAFETY: the description is static.
        unsafe { sys::EVP_CIPHER_key_length(self.get()) as usize }
    }

    /// Returns `None` if the padding is invalid, which usually means that the key is wrong.
    pub fn decrypt(self, key: &[u8], iv: &[u8], data: &[u8]) -> Option<Vec<u8>> {
        aws_lc_rs::init();
        let length = c_int::try_from(data.len()).ok()?;
        let mut plain = vec![0; data.len() + sys::EVP_MAX_BLOCK_LENGTH as usize];
        let (mut body, mut tail) = (0, 0);
        // SAFETY: key and IV have the cipher's lengths, and the output has room for an extra block.
        let is_valid = unsafe {
            let context = Owned::new(sys::EVP_CIPHER_CTX_new(), sys::EVP_CIPHER_CTX_free)?;
            let (ctx, cipher, out) = (context.get(), self.get(), plain.as_mut_ptr());
            key.len() == self.key_len()
                && iv.len() == sys::EVP_CIPHER_iv_length(cipher) as usize
                && sys::EVP_DecryptInit_ex(ctx, cipher, ptr::null_mut(), key.as_ptr(), iv.as_ptr())
                    == 1
                && sys::EVP_DecryptUpdate(ctx, out, &mut body, data.as_ptr(), length) == 1
                && sys::EVP_DecryptFinal_ex(ctx, out.add(body as usize), &mut tail) == 1
        };
        plain.truncate(body as usize + tail as usize);
        is_valid.then_some(plain)
    }
}
